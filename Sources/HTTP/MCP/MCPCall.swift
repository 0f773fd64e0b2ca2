package import GrepvineDistCore
package import GrepvineJSON
import GrepvineNodeCore

/// One call of a tool. Its driver sends each request to a node, as the caller, and passes the
/// response back, until the call yields its reply.
package struct MCPCall: Sendable {
    package enum Step: Sendable {
        case send(Request)
        /// The driver passes back `Entry.decodingResponse`.
        case decode(StoredEntry)
        case reply(MCPReply)
    }

    package let id: JSONValue
    let tool: MCPTool
    /// The way in which the call has ended; nil until then.
    private(set) var outcome: MCPMetrics.Outcome?
    private let initial: Result<any MCPToolRun, GrepvineError>
    private var run: (any MCPToolRun)?
    private var startedAt: Instant?
    private var restarts = 0
    private var awaitsBatch = false

    /// The number of times that a call starts again because the node of its stream was lost.
    private static let maxRestarts = 2

    init(_ id: JSONValue, _ tool: MCPTool, _ arguments: JSONValue, allowsWrites: Bool) {
        self.id = id
        self.tool = tool
        initial = Result { () throws(GrepvineError) in
            guard allowsWrites || tool.isReadOnly else { throw Self.readOnly }
            return try tool.makeRun(MCPArguments(arguments, tool.parameters))
        }
    }

    package mutating func start(at now: Instant) -> Step {
        startedAt = startedAt ?? now
        switch initial {
        case .success(var run):
            let step = run.start()
            self.run = run
            return proceed(step)
        case .failure(let failure): return .reply(fail(failure))
        }
    }

    /// Takes the response to the latest request.
    package mutating func receive(_ response: Response, at now: Instant) -> Step {
        guard var run = run.take(), let startedAt else {
            preconditionFailure("the call of \(tool.name) awaits no response")
        }
        // No tool writes before its streams have ended, so starting again repeats no write.
        if case .failure(let failure) = response, failure.code == .disconnected, awaitsBatch,
            restarts < Self.maxRestarts
        {
            restarts += 1
            return start(at: now)
        }
        do {
            let step = try run.receive(response, elapsed: now - startedAt)
            self.run = run
            return proceed(step)
        } catch {
            return .reply(fail(error))
        }
    }

    /// Ends the call with a result that has `isError` set. That result has no structured content,
    /// because it would not fit the output schema.
    package mutating func fail(_ failure: GrepvineError) -> MCPReply {
        outcome = .error
        return reply(failure.description, structured: nil)
    }

    private mutating func proceed(_ step: MCPToolStep) -> Step {
        switch step {
        case .send(let request):
            switch request {
            case .grepNext, .grepCancel, .changesNext: awaitsBatch = true
            default: awaitsBatch = false
            }
            return .send(request)
        case .decode(let entry): return .decode(entry)
        case .finish(let result):
            outcome = result.isPartial ? .partial : .ok
            return .reply(reply(result.text, structured: result.structured))
        }
    }

    private func reply(_ text: String, structured: String?) -> MCPReply {
        MCPReply(to: id) { json in
            json.member("resultType", "complete")
            json.objects("content", of: [text]) { json, text in
                json.member("type", "text")
                json.member("text", text)
            }
            if let structured { json.member("structuredContent", literal: structured) }
            json.member("isError", structured == nil)
        }
    }

    private static let readOnly = GrepvineError(
        .notEnabled,
        cause: "this server is read-only: start `grepvine mcp` with --write, or the node with"
            + " --mcp-write",
        outcome: .notApplied)
}
