import Foundation

/// Reads a child process's standard output in chunks, then its exit code. The process blocks until
/// its output is read, so only one chunk is in memory.
final class ChildProcessStream {
    /// The path of the grepvine binary built with the tests, unless `GREPVINE_BINARY` overrides it.
    static let binary: String = {
        if let path = ProcessInfo.processInfo.environment["GREPVINE_BINARY"] { return path }
        let own = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        return own.deletingLastPathComponent().appendingPathComponent("grepvine").path
    }()

    private let process = Process()
    private let output = Pipe()
    private var buffer = Data()

    init(_ program: String, _ argv: [String], in folder: URL) throws {
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = argv
        process.currentDirectoryURL = folder
        process.environment = ProcessInfo.processInfo.environment.filter {
            !$0.key.hasPrefix("GREPVINE_")
        }
        process.environment?["TERM"] = "xterm"
        process.standardOutput = output
        process.standardError = FileHandle.nullDevice
        process.standardInput = FileHandle.nullDevice
        try process.run()
    }

    deinit { if process.isRunning { process.terminate() } }

    /// Returns the next output bytes without consuming them; empty only at the end of the output.
    func peek() throws -> Data {
        if buffer.isEmpty {
            buffer = try output.fileHandleForReading.read(upToCount: 1 << 16) ?? Data()
        }
        return buffer
    }

    func skip(_ count: Int) { buffer = Data(buffer.dropFirst(count)) }

    /// The next line without its line feed; nil at the end.
    func line() throws -> Data? {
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

    /// Waits for the process to exit and returns its exit code. Unread output is discarded.
    func waitForExit() -> Int32 {
        try? output.fileHandleForReading.close()
        process.waitUntilExit()
        return process.terminationStatus
    }
}
