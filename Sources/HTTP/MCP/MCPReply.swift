package import GrepvineJSON

/// A JSON-RPC response.
package struct MCPReply: Sendable {
    /// The JSON text, which contains no line break, followed by a line feed.
    package private(set) var line: [UInt8] = []
    /// The status of the HTTP response that carries it.
    private(set) var status = 200

    init(to id: JSONValue, result: (inout JSONWriter) -> Void) {
        write(id) { $0.object("result", result) }
    }

    init(to id: JSONValue, _ error: MCPError) {
        status = error.status
        write(id) { json in
            json.object("error") { json in
                json.member("code", error.code.rawValue)
                json.member("message", error.message)
                guard let requested = error.requestedRevision else { return }
                json.object("data") { json in
                    json.member("supported", MCPServer.revisions)
                    json.member("requested", requested)
                }
            }
        }
    }

    /// Returns the response to a message that the transport refuses.
    package static func refusal(of id: JSONValue = .null, _ reason: String) -> MCPReply {
        MCPReply(to: id, MCPError(.invalidRequest, reason))
    }

    private mutating func write(_ id: JSONValue, _ outcome: (inout JSONWriter) -> Void) {
        JSONWriter.appendLine(to: &line) { json in
            json.member("jsonrpc", "2.0")
            // Unlike JSON-RPC, MCP leaves out an ID that could not be read.
            if id != .null { json.member("id", json: id) }
            outcome(&json)
        }
    }
}

/// A violation of the protocol. The failure of a tool is a result instead, which the model reads.
struct MCPError: Error {
    enum Code: Int {
        case parse = -32700
        case invalidRequest = -32600
        case methodNotFound = -32601
        case invalidParameters = -32602
        case headerMismatch = -32020
        case unsupportedRevision = -32022
    }

    let code: Code
    let message: String
    /// The status over HTTP.
    var status: Int
    fileprivate var requestedRevision: String?

    init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
        status = code == .methodNotFound || code == .invalidParameters ? 200 : 400
    }

    static func unsupported(_ revision: String) -> MCPError {
        var error = MCPError(.unsupportedRevision, "unsupported protocol version")
        error.requestedRevision = revision.excerpt
        return error
    }
}

extension JSONWriter {
    mutating func member(_ name: String, json value: JSONValue) {
        member(name, literal: Self.text { $0.value(json: value) })
    }
}
