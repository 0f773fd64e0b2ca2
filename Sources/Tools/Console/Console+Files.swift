import GrepvineDistCore

/// The files that a user names, as text. Every error begins with the name of the input.
extension Console {
    /// The limit for a file of settings, secrets or a schema, all of which are small.
    package static let maxSettingsFileSize = 1 << 20

    /// Returns a file as UTF-8 without a byte order mark. A file without a mark is not changed.
    package func readText(_ path: RawArgument, limit: Int) throws(CommandError) -> [UInt8] {
        let bytes = try readFile(path, limit)
        do { return try TextDecoder.decode(bytes) } catch {
            throw CommandError("\(path.inputName): \(error.reason)")
        }
    }

    /// Returns all lines of a text file, also the empty ones, without their line ends.
    package func readLines(_ path: RawArgument, limit: Int) throws(CommandError) -> [String] {
        var lines: [String] = []
        for part in TextDecoder.lines(of: try readText(path, limit: limit)) {
            guard !part.contains(0), let line = String(validating: part, as: UTF8.self) else {
                throw CommandError(
                    "\(path.inputName): line \(lines.count + 1) is not valid UTF-8 text;"
                        + " save the file as UTF-8")
            }
            lines.append(line)
        }
        return lines
    }
}
