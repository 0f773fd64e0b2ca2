import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

extension HTTPRoute {
    /// The Streamable HTTP transport of MCP, without sessions and without server-sent events. The
    /// route counts as one that changes data, so a request with an `Origin` header is refused. That
    /// is the protection against DNS rebinding which the protocol requires.
    static let mcp = [
        HTTPRoute(
            method: "POST", path: "/mcp", name: "mcp",
            summary: "Send a message of the Model Context Protocol",
            permission: .checkedByHandler, body: .buffered(limit: 4 << 20), waitsForCapacity: true,
            parameters: [
                .header("MCP-Protocol-Version", .string, "The revision of the protocol."),
                .header("Mcp-Method", .string, "The method in the body, from 2026-07-28 on."),
                .header("Mcp-Name", .string, "The tool in the body, from 2026-07-28 on."),
            ], requestBody: ["application/json": .object()],
            responses: [
                .json(200, "A JSON-RPC response. A failed tool has isError set.", rpcMessage),
                OpenAPIResponse(202, "The message needs no response."),
                OpenAPIResponse(
                    400, "The message or a header is invalid.",
                    content: ["application/json": rpcMessage, HTTPProblem.contentType: .any]),
                .json(404, "The method is unknown.", rpcMessage),
            ], handler: { _ in HTTPMCPHandler() })
    ]

    private static let rpcMessage = OpenAPISchema.object(["jsonrpc": .enumeration(["2.0"])])
}

/// The handler of one MCP message. It authorises each request of a tool as if the caller had sent
/// it over RPC (rule U1). Closing the connection cancels the call, and closes its stream.
struct HTTPMCPHandler: HTTPHandler {
    private var tool: MCPCall?

    var isCancelledByHalfClose: Bool { true }

    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        guard
            call.request.header("content-type").flatMap(GrepvineContentType.init(mediaType:))
                == .json
        else {
            throw HTTPProblem(415, "unsupported-media-type", "the body must be application/json")
        }
        let server = MCPServer(allowsWrites: call.node.configuration.allowsMCPWrites)
        switch server.receive(call.body, headers: call.request.headers) {
        case .reply(let reply): Self.respond(reply, &call, &output)
        case .cancel, .ignore: call.respond(202, &output)
        case .call(let new):
            tool = new
            proceed(tool?.start(at: call.node.now.instant), &call, &output)
        }
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) {
        if tool?.tool.isReadOnly == true, !call.reservePages(after: response) { return }
        proceed(tool?.receive(response, at: call.node.now.instant), &call, &output)
    }

    private mutating func proceed(
        _ step: MCPCall.Step?, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) {
        switch step {
        case nil: break
        case .decode(let entry): call.decode(entry)
        case .send(let request):
            do {
                call.submit(try Self.authorized(request, &call))
            } catch {
                deliver(.failure(error.failure), call.lastNumber, &call, &output)
            }
        case .reply(let reply):
            if let tool, let outcome = tool.outcome {
                call.node.metrics.mcp.count(tool.tool.name, outcome)
            }
            Self.respond(reply, &call, &output)
        }
    }

    /// Returns the request, limited to the caller's keys. Throws if the caller may not send it.
    private static func authorized(_ request: Request, _ call: inout HTTPCall)
        throws(HTTPProblem) -> Request
    {
        // A tool uses only the cluster's ID, to make a cursor.
        if case .topology = request { return request }
        guard let operation = request.operation else {
            preconditionFailure("a tool sent a request without an access rule")
        }
        try call.authorize(operation)
        switch request {
        case .grep(var query):
            query.restriction = call.caller.grepRestriction
            return .grep(query)
        case .changes(var query):
            query.restrict(to: call.caller)
            return .changes(query)
        default: return request
        }
    }

    private static func respond(_ reply: MCPReply, _ call: inout HTTPCall, _ output: inout IOBuffer)
    {
        call.respond(reply.status, headers: HTTPHeader.uncachedJSON, body: reply.line, &output)
    }
}
