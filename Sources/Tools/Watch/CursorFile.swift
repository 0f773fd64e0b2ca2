import Glibc

/// The file of `--cursor-file`, which holds one cursor and is replaced atomically.
struct CursorFile {
    let path: RawArgument

    /// Returns the stored cursor, or nil if the file does not exist.
    func read(_ console: Console) throws(CommandError) -> String? {
        guard path.bytes.withPath({ access($0, F_OK) == 0 || errno != ENOENT }) else { return nil }
        let words = try console.readLines(path, limit: Console.maxSettingsFileSize)
            .flatMap { $0.split(whereSeparator: \.isWhitespace) }
        try require(
            words.count == 1, "\(path): the file does not hold a cursor; remove it to start again")
        return String(words[0])
    }

    func write(_ cursor: String) throws(CommandError) {
        let file = try ExportFile(path)
        file.output.write(cursor + "\n")
        guard file.output.flush() else {
            let reason = systemError
            file.discard()
            throw CommandError("\(path): \(reason)")
        }
        try file.commit()
    }
}
