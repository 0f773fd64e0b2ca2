import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import Testing

@testable import GrepvineHTTP
@testable import NodeTestSupport

/// The result of a tool call, as a client reads it.
struct TestMCPResult {
    let text: String
    /// The structured content; nil for an error.
    let data: JSONValue?

    init(_ body: String?) throws {
        let reply = try JSONValue(decoding: try #require(body).utf8)
        let result = try #require(reply["result"])
        text = try #require(result["content"]?.items.first?["text"]?.string)
        data = result["structuredContent"]
        #expect(result["isError"] == .bool(data == nil))
    }

    init(_ reply: MCPReply) throws { try self.init(String(decoding: reply.line, as: UTF8.self)) }

    subscript(name: String) -> String? { data?[name]?.string }

    /// The code of the failure; nil if the call succeeded.
    var error: String? { data == nil ? String(text.prefix { $0 != ":" }) : nil }
    var isComplete: Bool { data?["complete"] == .bool(true) }

    func items(_ name: String) -> [JSONValue] { data?[name]?.items ?? [] }

    func keys(_ name: String) -> [String] { items(name).compactMap { $0["key"]?.string } }

    /// Returns the message that calls a tool. `arguments` are the members of a JSON object.
    static func message(_ tool: String, _ arguments: String) -> String {
        #"{"jsonrpc":"2.0","id":1,"method":"tools/call","#
            + #""params":{"name":"\#(tool)","arguments":{\#(arguments)}}}"#
    }

    static let json = ["Content-Type: application/json"]
}

extension JSONValue {
    var items: [JSONValue] { if case .array(let items) = self { items } else { [] } }
}

extension TestHTTPClient {
    /// Calls a tool, and lets time pass until it replies.
    @discardableResult
    func tool(_ name: String, _ arguments: String = "", token: String? = nil) throws
        -> TestMCPResult
    {
        let headers = TestMCPResult.json + (token.map { ["Authorization: Bearer " + $0] } ?? [])
        let body = Array(TestMCPResult.message(name, arguments).utf8)
        var reply = send(Self.request("POST /mcp", headers, body: body))
        for _ in 0..<1200 where reply.isEmpty {
            test.advance(.milliseconds(10))
            reply = send("")
        }
        return try TestMCPResult(TestHTTPResponse(reply).body)
    }

    /// Follows the cursors of a tool, and returns all of its results.
    func pages(_ name: String, _ arguments: String) throws -> [TestMCPResult] {
        var pages = [try tool(name, arguments)]
        while let cursor = pages.last?["cursor"], pages.count < 200 {
            pages.append(try tool(name, arguments + #","cursor":"\#(cursor)""#))
        }
        #expect(pages.map(\.isComplete) == pages.indices.map { $0 == pages.count - 1 })
        return pages
    }
}
