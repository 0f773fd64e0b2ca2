import Glibc
import GrepvineHTTP
import GrepvineServer
import GrepvineTools
import GrepvineTransport

extension Command {
    static let mcp = Command(
        "mcp", summary: "Serve the documents to an AI agent over MCP.",
        details: [
            "Speaks the Model Context Protocol on standard input and output, for a client that"
                + " starts this command. The tools are grep, list, read and changes; --write adds"
                + " write, edit and delete. A token with a prefix confines all of them.",
            "The command starts even while no node is reachable, and ends with its input. Exit"
                + " code 3 means that calls were still running a second later, and were cancelled.",
        ]
    ) { invocation in
        try await invocation.cluster.use { client in
            let session = MCPStdioSession(
                MCPServer(allowsWrites: invocation.values[.write]), client,
                output: invocation.console.output)
            let error: String? = await withCheckedContinuation { continuation in
                let hasStarted = WorkerThread.detach("mcp-input") {
                    continuation.resume(returning: readMessages(into: session))
                }
                if !hasStarted { continuation.resume(returning: "cannot create a thread") }
            }
            let isAnswered = await session.finish(within: .seconds(1))
            if let error { throw CommandError("standard input: \(error)") }
            return isAnswered ? .success : .partial
        }
    }

    /// The limit on a message, which has room for the largest value with many escapes.
    private static let maxMCPMessageSize = 64 << 20

    /// Blocks until standard input ends or standard output is closed. Returns the error of a read.
    private static func readMessages(into session: MCPStdioSession) -> String? {
        var splitter = MCPLineSplitter(limit: maxMCPMessageSize)
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while !session.output.isClosed {
            var entry = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            _ = poll(&entry, 1, -1)
            let count = read(STDIN_FILENO, &buffer, buffer.count)
            if count < 0, errno == EINTR || errno == EAGAIN { continue }
            guard count >= 0 else { return systemError }
            for line in count == 0 ? splitter.finish() : splitter.add(buffer[..<count]) {
                switch line {
                case .message(let bytes): session.receive(bytes)
                case .tooLong:
                    session.send(.refusal("a message exceeds \(maxMCPMessageSize) bytes"))
                }
            }
            if count == 0 { break }
        }
        return nil
    }
}

extension Setting {
    static let mcp: [Setting] = [
        Setting(
            key: "mcp.write", .toggle, to: \.node.allowsMCPWrites, .node,
            "Offer the tools write, edit and delete at /mcp on the HTTP port."),
        write,
    ]

    static let write = Flag<Bool>(
        flag: "write", .toggle, .general, for: ["mcp"],
        "Offer the tools write, edit and delete. Default: read-only.")
}
