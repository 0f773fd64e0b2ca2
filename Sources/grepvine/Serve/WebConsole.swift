import CWebConsole

/// The web console that is compiled into the executable (docs/design/front-ends.md).
enum WebConsole {
    /// The contents of each file by name. All nodes of the process share them.
    static let files = [String: [UInt8]](
        uniqueKeysWithValues: (0..<grepvine_console_file_count()).map { index in
            let file = grepvine_console_file_at(index)
            return (String(cString: file.name), Array(String(cString: file.text).utf8))
        })
}
