import GrepvineDistCore
import GrepvineDocuments
package import GrepvineJSON

/// A JSON-RPC 2.0 request or notification from an MCP client.
struct MCPMessage {
    let method: String
    let parameters: JSONValue

    static let metaPrefix = "io.modelcontextprotocol/"

    /// Parses a message. Returns nil for a response, which needs no answer.
    ///
    /// - Parameter id: Receives the ID of a request, even if the request is invalid otherwise.
    init?(_ bytes: [UInt8], id: inout JSONValue) throws(MCPError) {
        let message: JSONValue
        do { message = try JSONValue(decoding: bytes) } catch {
            id = (try? Self.id(ofRefused: bytes)) ?? .null
            throw MCPError(.parse, error.description)
        }
        guard case .object(let members) = message else {
            throw MCPError(.invalidRequest, "a message must be one object, got \(message.kind)")
        }
        let names = members.map(\.name)
        if !names.contains("method"), names.contains("result") || names.contains("error") {
            return nil
        }
        if let given = members.first(where: { $0.name == "id" })?.value {
            guard Self.isValid(id: given) else {
                throw MCPError(.invalidRequest, "id must be a string or an integer below 2^53")
            }
            id = given
        }
        guard message["jsonrpc"] == .text("2.0"), let method = message["method"]?.string else {
            throw MCPError(.invalidRequest, #"a request needs "jsonrpc":"2.0" and a method"#)
        }
        self.method = method
        parameters = message["params"] ?? .object([])
        guard case .object = parameters else {
            throw MCPError(.invalidRequest, "params must be an object, got \(parameters.kind)")
        }
    }

    /// The revision that the request names; nil for a client that began with `initialize`.
    var revision: JSONValue? { parameters["_meta"]?[Self.metaPrefix + "protocolVersion"] }

    /// Throws unless the revision is supported and the headers agree with the body. A proxy may
    /// route or authorise by the headers, so a request must do exactly what they say.
    func checkRevision(headers: [HTTPHeader]?) throws(MCPError) {
        guard let revision else {
            guard let headers else { return }
            try checkRouting(headers, isRequired: false)
            let stated = headers.first { $0.name == Self.revisionHeader }?.value
            guard let stated, method != "initialize", !MCPServer.handshakeRevisions.contains(stated)
            else { return }
            guard MCPServer.revisions.contains(stated) else { throw .unsupported(stated) }
            throw Self.malformedMeta("protocolVersion")
        }
        guard let name = revision.string else { throw Self.malformedMeta("protocolVersion") }
        if let headers {
            try Self.check(Self.revisionHeader, is: name, headers, isRequired: true)
            try checkRouting(headers, isRequired: true)
        }
        guard MCPServer.revisions.contains(name) else { throw .unsupported(name) }
        guard parameters["_meta"]?[Self.metaPrefix + "clientCapabilities"] != nil else {
            throw Self.malformedMeta("clientCapabilities")
        }
    }

    private static let revisionHeader = "mcp-protocol-version"

    private func checkRouting(_ headers: [HTTPHeader], isRequired: Bool) throws(MCPError) {
        try Self.check("mcp-method", is: method, headers, isRequired: isRequired)
        guard method == "tools/call", let name = parameters["name"]?.string else { return }
        try Self.check("mcp-name", is: name, headers, isRequired: isRequired)
    }

    private static func check(
        _ header: String, is expected: String, _ headers: [HTTPHeader], isRequired: Bool
    ) throws(MCPError) {
        let values = headers.filter { $0.name == header }.map(\.value)
        let encoded = "=?base64?\(Array(expected.utf8).base64)?="
        guard values != [expected], values != [encoded], isRequired || !values.isEmpty else {
            return
        }
        throw MCPError(
            .headerMismatch,
            "the header \(header) must occur once, and be '\(expected.excerpt)' as in the body")
    }

    private static func malformedMeta(_ name: String) -> MCPError {
        var error = MCPError(.invalidParameters, "params._meta needs \(metaPrefix)\(name)")
        error.status = 400
        return error
    }

    /// Returns the ID of a request that is JSON, but has content that the decoder refuses, such as
    /// an unpaired surrogate. A client cannot match an error without the ID to its request.
    private static func id(ofRefused bytes: [UInt8]) throws(JSONError) -> JSONValue? {
        var json = try JSONReader(bytes, maxDepth: 256, allowsLoneSurrogates: true)
        guard json.nextValue() == .object else { return nil }
        while json.nextMember() {
            let name = json.string
            let value = json.skipValue()
            guard name.elementsEqual("id".utf8) else { continue }
            let id = try JSONValue(decoding: bytes[value])
            return isValid(id: id) ? id : nil
        }
        return nil
    }

    /// Returns whether an ID survives decoding and encoding unchanged.
    private static func isValid(id: JSONValue) -> Bool {
        if case .number(let number) = id {
            return number == number.rounded() && abs(number) < 0x1p53
        }
        return id.string != nil
    }
}

extension JSONValue {
    /// Returns a member of an object; nil if it is missing or null.
    package subscript(name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        return members.first { $0.name == name && $0.value != .null }?.value
    }

    package var string: String? { if case .text(let text) = self { text } else { nil } }
}

extension String {
    /// The first 64 bytes of a client's text, for an error message.
    var excerpt: String { String(decoding: utf8.prefix(64), as: UTF8.self) }
}
