import Grepvine
import GrepvineDistCore
import GrepvineHTTP
import GrepvineJSON
import GrepvineTools
import GrepvineTransport
import Synchronization

/// The calls of one MCP client of `grepvine mcp`. Each runs in a task of its own, so that a slow
/// call delays neither other calls nor its own cancellation.
final class MCPStdioSession: Sendable {
    let output: BufferedOutput
    private let server: MCPServer
    private let client: GrepvineClient
    private let calls = Mutex(Calls())

    private struct Calls {
        /// The tasks by serial number. A task stays until its reply has been written.
        var tasks: [Int: Task<Void, Never>] = [:]
        /// The serial numbers of the running calls, by the ID of their request. A call is removed
        /// before its reply is written, so that the client may send the next one at once.
        var running: [JSONValue: Int] = [:]
        var started = 0
    }

    static let maxCalls = 64

    init(_ server: MCPServer, _ client: GrepvineClient, output: BufferedOutput) {
        self.server = server
        self.client = client
        self.output = output
    }

    /// Handles one message. The reply to a call follows later.
    func receive(_ message: [UInt8]) {
        switch server.receive(message) {
        case .reply(let reply): send(reply)
        case .call(let call): start(call).map(send)
        case .cancel(let id):
            let task = calls.withLock { calls in calls.running[id].flatMap { calls.tasks[$0] } }
            task?.cancel()
        case .ignore: break
        }
    }

    /// Writes a reply. One write appends all of it, so concurrent replies do not mix.
    func send(_ reply: MCPReply) {
        output.write(bytes: reply.line)
        _ = output.flush()
    }

    /// Waits for the running calls, and cancels those that take longer than `grace`. Returns false
    /// if any was cancelled.
    func finish(within grace: Duration) async -> Bool {
        let running = calls.withLock { Array($0.tasks.values) }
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
            guard calls.running[call.id] == nil else {
                return .refusal(of: call.id, "a call with this id is still running")
            }
            guard calls.running.count < Self.maxCalls else {
                var call = call
                let text = "\(Self.maxCalls) calls are running; nothing was executed"
                return call.fail(GrepvineError.notApplied(.overloaded, text))
            }
            calls.started += 1
            let number = calls.started
            calls.running[call.id] = number
            calls.tasks[number] = Task {
                let reply = await self.run(call)
                self.calls.withLock { $0.running[call.id] = nil }
                if let reply { self.send(reply) }
                self.calls.withLock { $0.tasks[number] = nil }
            }
            return nil
        }
    }

    /// Returns the reply to a call; nil if it was cancelled.
    private func run(_ call: MCPCall) async -> MCPReply? {
        var call = call
        var channel = RequestChannel(client)
        defer { channel.close() }
        var step = call.start(at: SystemClock.instant())
        while !Task.isCancelled {
            switch step {
            case .reply(let reply): return reply
            case .decode(let entry):
                let response = entry.decodingResponse(at: SystemClock.wall())
                step = call.receive(response, at: SystemClock.instant())
            case .send(let request):
                let response = await channel.send(request)
                step = call.receive(response, at: SystemClock.instant())
            }
        }
        return nil
    }
}
