package import Foundation

/// Reads a child process's standard output in chunks, then its exit code. The process blocks until
/// its output is read, so only one chunk is in memory.
///
/// It uses `popen`, because Foundation's `Process` (Swift 6.3.1) has crashed test processes that
/// had many open descriptors.
package final class ChildProcessStream {
    /// The path of the grepvine binary built with the tests, unless `GREPVINE_BINARY` overrides it.
    package static let binary: String = {
        if let path = ProcessInfo.processInfo.environment["GREPVINE_BINARY"] { return path }
        let own = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        return own.deletingLastPathComponent().appendingPathComponent("grepvine").path
    }()

    private let pipe: UnsafeMutablePointer<FILE>
    private var exitCode: Int32?
    private var buffer = Data()

    /// Starts a program without input and without the `GREPVINE_` variables of this process.
    /// - Parameter includesErrors: Whether standard error is part of the output, or is discarded.
    package init(
        _ program: String, _ arguments: [String], in folder: URL? = nil,
        includesErrors: Bool = false
    ) throws {
        var words = ["env", "-C", folder?.path ?? "."]
        for name in ProcessInfo.processInfo.environment.keys where name.hasPrefix("GREPVINE_") {
            words += ["-u", name]
        }
        words += ["TERM=xterm", program] + arguments
        let command = words.map(Self.quoted).joined(separator: " ")
        let errors = includesErrors ? "&1" : "/dev/null"
        guard let pipe = popen("exec \(command) </dev/null 2>\(errors)", "re") else {
            throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO)
        }
        self.pipe = pipe
    }

    deinit { _ = waitForExit() }

    /// Reads the remaining output and waits for the process to exit.
    package func finish() throws -> (code: Int32, output: Data) {
        let rest = try output.readToEnd() ?? Data()
        return (waitForExit(), buffer + rest)
    }

    /// Returns the next output bytes without consuming them; empty only at the end of the output.
    package func peek() throws -> Data {
        if buffer.isEmpty {
            buffer = try output.read(upToCount: 1 << 16) ?? Data()
        }
        return buffer
    }

    package func skip(_ count: Int) { buffer = Data(buffer.dropFirst(count)) }

    /// The next line without its line feed; nil at the end.
    package func line() throws -> Data? {
        var line = Data()
        while true {
            let next = try peek()
            guard !next.isEmpty else { return line.isEmpty ? nil : line }
            guard let newline = next.firstIndex(of: 0x0a) else {
                line += next
                skip(next.count)
                continue
            }
            line += next[..<newline]
            skip(next.distance(from: next.startIndex, to: newline) + 1)
            return line
        }
    }

    /// Waits for the process to exit and returns its exit code, or 128 plus the signal number.
    /// Unread output is discarded.
    package func waitForExit() -> Int32 {
        if let exitCode { return exitCode }
        let status = pclose(pipe)
        let signal = status & 0x7f
        let code = signal == 0 ? status >> 8 : 128 + signal
        exitCode = code
        return code
    }

    private var output: FileHandle {
        exitCode == nil ? FileHandle(fileDescriptor: fileno(pipe)) : .nullDevice
    }

    /// Quotes a word for the shell. It compares scalars, since a mark may combine with a quote.
    private static func quoted(_ word: String) -> String {
        let escaped = word.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }
        return "'\(escaped.joined())'"
    }
}
