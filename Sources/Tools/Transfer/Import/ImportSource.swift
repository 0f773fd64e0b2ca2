import Glibc
import GrepvineDocuments

/// A sequence of bytes to import, read in blocks of bounded size.
protocol ImportSource {
    /// Returns the next bytes, which are empty if none are available yet, or nil at the end.
    mutating func read() throws(CommandError) -> ArraySlice<UInt8>?
}

extension InputFile {
    /// Throws if a file is unreadable or in a binary format. A pipe is not opened.
    static func checkImportable(_ path: RawArgument) throws(CommandError) {
        try checkReadable(path)
        var info = stat()
        guard !path.isStandardInput, path.bytes.withPath({ stat($0, &info) }) == 0,
            info.st_mode & S_IFMT == S_IFREG, info.st_size > 0
        else { return }
        let input = try InputFile(path)
        var reader = StreamReader(input)
        let head = try reader.read() ?? []
        do { try BinaryFormat.refuse(head: head) } catch {
            throw CommandError(error, in: input.name)
        }
    }

    var changedError: CommandError {
        CommandError("\(name) has changed during the import; another run imports it as a new file")
    }

    /// Returns a range of a regular file that had these bytes when the import began.
    func readUnchanged(_ range: Range<Int>) throws(CommandError) -> [UInt8] {
        guard let bytes = try read(range) else { throw changedError }
        return bytes
    }
}

extension CommandError {
    init(_ error: InputError, in name: String) {
        self.init("\(name): \(error.message(optionPrefix: "--"))")
    }
}
