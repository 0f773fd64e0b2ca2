import GrepvineClient
import GrepvineDistCore
import GrepvineFrontends
import GrepvineTransport
import Synchronization

/// The calls of one MCP client of `grepvine mcp`. Each runs in a task of its own, so that a slow
/// call delays neither other calls nor its own cancellation.
final class MCPStdioSession: Sendable {
    let output: BufferedOutput
    private let server: MCPServer
    private let client: Client
    /// The running calls, by the ID of their request.
    private let calls = Mutex<[JSONValue: Task<Void, Never>]>([:])

    static let maxCalls = 64

    init(_ server: MCPServer, _ client: Client, output: BufferedOutput) {
        (self.server, self.client, self.output) = (server, client, output)
    }

    /// Handles one message. The reply to a call follows later.
    func receive(_ message: [UInt8]) {
        switch server.receive(message) {
        case .reply(let reply): send(reply)
        case .call(let call): start(call).map(send)
        case .cancel(let id): calls.withLock { $0[id] }?.cancel()
        case .ignore: break
        }
    }

    /// Writes a reply. One write appends all of it, so concurrent replies do not mix.
    func send(_ reply: MCPReply) {
        output.write(bytes: reply.line)
        _ = output.flush()
    }

    /// Waits for the running calls, and cancels those that take longer than `grace`. Returns false
    /// if there were any such.
    func finish(within grace: Duration) async -> Bool {
        let running = calls.withLock { Array($0.values) }
        let timer = Task {
            try await Task.sleep(for: grace)
            for task in running { task.cancel() }
        }
        for task in running { await task.value }
        timer.cancel()
        return (try? await timer.value) == nil
    }

    /// Starts a call, or returns the reply that refuses it.
    private func start(_ call: MCPCall) -> MCPReply? {
        calls.withLock { calls in
            guard calls[call.id] == nil else {
                return .refusal(of: call.id, "a call with this id is still running")
            }
            guard calls.count < Self.maxCalls else {
                var call = call
                let text = "\(Self.maxCalls) calls are running; nothing was executed"
                return call.fail(Failure(.overloaded, text))
            }
            calls[call.id] = Task {
                if let reply = await self.run(call) { self.send(reply) }
                self.calls.withLock { $0[call.id] = nil }
            }
            return nil
        }
    }

    /// Returns the reply to a call; nil if it was cancelled.
    private func run(_ call: MCPCall) async -> MCPReply? {
        var (call, channel) = (call, RequestChannel(client))
        defer { channel.close() }
        var step = call.start(at: SystemClock.instant())
        while !Task.isCancelled {
            switch step {
            case .reply(let reply): return reply
            case .send(let request):
                let response = await channel.send(request)
                step = call.receive(response, at: SystemClock.instant())
            }
        }
        return nil
    }
}
