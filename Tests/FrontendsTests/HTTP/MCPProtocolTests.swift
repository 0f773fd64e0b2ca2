import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("MCP messages and transports")
struct MCPProtocolTests {
    private let http = TestHTTPClient(TestNode())

    private static func request(_ method: String, revision: String = "2026-07-28") -> String {
        #"{"jsonrpc":"2.0","id":"a","method":"\#(method)","params":{"name":"list","_meta":{"#
            + #""io.modelcontextprotocol/protocolVersion":"\#(revision)","#
            + #""io.modelcontextprotocol/clientCapabilities":{}}}}"#
    }

    private static func headers(_ method: String, revision: String = "2026-07-28") -> [String] {
        ["MCP-Protocol-Version: " + revision, "Mcp-Method: " + method]
    }

    private func post(_ body: String, _ headers: [String] = []) throws -> (Int, JSONValue) {
        let response = http.call("POST /mcp", TestMCPResult.json + headers, body: body)
        #expect(response[header: "mcp-session-id"] == nil)
        return (response.status, try JSONValue(decoding: try #require(response.body).utf8))
    }

    @Test("initialize echoes a known revision, and otherwise names the newest that has it")
    func initialize() throws {
        for offered in MCPServer.revisions + ["1999-01-01"] {
            let (_, reply) = try post(
                #"{"jsonrpc":"2.0","id":0,"method":"initialize","#
                    + #""params":{"protocolVersion":"\#(offered)"}}"#)
            let expected = ("2024"..."2026").contains(offered) ? offered : "2025-11-25"
            #expect(reply["result"]?["protocolVersion"] == .text(expected))
            #expect(reply["id"] == .number(0))
        }
    }

    @Test(
        "discovery and the tool list forbid caching", arguments: ["server/discover", "tools/list"])
    func caching(method: String) throws {
        let result = try #require(try post(Self.request(method), Self.headers(method)).1["result"])
        #expect(result["resultType"] == .text("complete") && result["ttlMs"] == .number(0))
        #expect(result["cacheScope"] == .text("private"))
    }

    @Test("the tools that write are unlisted and refused unless enabled", arguments: [false, true])
    func readOnly(allowsWrites: Bool) throws {
        let http = TestHTTPClient(TestNode { $0.allowsMCPWrites = allowsWrites })
        let list = #"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#
        let body = try #require(http.call("POST /mcp", TestMCPResult.json, body: list).body)
        let tools = try JSONValue(decoding: body.utf8)["result"]?["tools"]?.items ?? []
        let writing = tools.filter { $0["annotations"]?["readOnlyHint"] == .bool(false) }
        #expect(tools.count - writing.count == 4 && writing.count == (allowsWrites ? 3 : 0))
        for (tool, arguments) in [
            ("write", #""content":"a""#), ("edit", #""old_text":"a","new_text":"b""#),
            ("delete", #""version":null"#),
        ] {
            let result = try http.tool(tool, #""key":"k","# + arguments)
            #expect(result.error == (allowsWrites ? nil : "not-enabled"))
        }
        let outcome = allowsWrites ? "ok" : "error"
        let sample = #"grepvine_mcp_tool_calls_total{tool="edit",outcome="\#(outcome)"} 1"#
        #expect(http.get("/metrics").lines.contains(sample))
    }

    @Test("a client of the revision that requires batches is offered the one before it")
    func revisionWithBatches() throws {
        let (_, reply) = try post(
            #"{"jsonrpc":"2.0","id":0,"method":"initialize","#
                + #""params":{"protocolVersion":"2025-03-26"}}"#)
        #expect(reply["result"]?["protocolVersion"] == .text("2024-11-05"))
    }

    @Test("an error has no ID if that of its request cannot be read", arguments: ["{", "[]"])
    func errorWithoutID(body: String) throws {
        let reply = try #require(http.call("POST /mcp", TestMCPResult.json, body: body).body)
        #expect(reply.hasPrefix(#"{"jsonrpc":"2.0","error":{"#))
    }

    @Test("a violation of the protocol gets its JSON-RPC code and its status")
    func violations() throws {
        let call = Self.request("tools/call")
        let modern = Self.headers("tools/call")
        let ping = #"{"jsonrpc":"2.0","id":1,"method":"ping"}"#
        let rows: [(body: String, headers: [String], status: Int, code: Double?)] = [
            ("{", [], 400, -32700), ("[\(ping)]", [], 400, -32600),
            (#"{"id":1,"method":"ping"}"#, [], 400, -32600),
            (ping.replacing("1", with: "null"), [], 400, -32600),
            (ping.replacing("1", with: "9007199254740993"), [], 400, -32600),
            (ping, [], 200, nil), (ping.replacing("ping", with: "x"), [], 200, -32601),
            (ping, ["MCP-Protocol-Version: 1"], 400, -32022),
            (ping, ["MCP-Protocol-Version: 2026-07-28"], 400, -32602),
            (TestMCPResult.message("x", ""), [], 200, -32602),
            (TestMCPResult.message("list", ""), ["Mcp-Name: read"], 400, -32020),
            (Self.request("x"), Self.headers("x"), 404, -32601),
            (Self.request("x", revision: "1"), Self.headers("x", revision: "1"), 400, -32022),
            (call, modern + ["Mcp-Name: list"], 200, nil),
            (call, modern + ["Mcp-Name: =?base64?bGlzdA==?="], 200, nil),
            (call, modern, 400, -32020), (call, modern + ["Mcp-Name: read"], 400, -32020),
            (call, modern + ["Mcp-Name: list", "Mcp-Name: read"], 400, -32020),
            (call, Self.headers("tools/list") + ["Mcp-Name: list"], 400, -32020),
        ]
        for row in rows {
            let (status, reply) = try post(row.body, row.headers)
            let code = reply["error"]?["code"]
            #expect(status == row.status && code == row.code.map(JSONValue.number), "\(row)")
        }
    }

    @Test(
        "a request whose JSON is refused gets an error with its ID",
        arguments: [#""\ud83d""#, "1e999", #"{"id":1,"id":2}"#, #"[{"id":1},["\udc00"]]"#])
    func refusedContent(value: String) throws {
        let (_, reply) = try post(#"{"method":"ping","params":{"a":\#(value)},"id":7}"#)
        #expect(reply["id"] == .number(7) && reply["error"]?["code"] == .number(-32700))
    }

    @Test("notifications get 202, and web pages, other types and other methods are refused")
    func statuses() {
        let note = #"{"jsonrpc":"2.0","method":"notifications/initialized"}"#
        let json = TestMCPResult.json
        #expect(http.call("POST /mcp", json, body: note).status == 202)
        #expect(http.call("POST /mcp", json + ["Origin: http://a"], body: note).status == 403)
        #expect(http.call("POST /mcp", ["Content-Type: text/plain"], body: note).status == 415)
        #expect(http.get("/mcp").status == 405)
    }

    @Test(
        "an invalid argument is an error that the model can read",
        arguments: [
            ("grep", ""), ("grep", #""pattern":1"#), ("grep", #""pattern":"a","path":"/""#),
            ("list", #""limit":0"#), ("list", #""limit":1.5"#), ("list", #""prefix":"base64:!""#),
            ("read", #""key":"""#), ("read", #""key":"k","first_line":2,"last_line":1"#),
        ])
    func arguments(tool: String, arguments: String) throws {
        #expect(try http.tool(tool, arguments).error == "bad-request")
    }

    @Test("every optional argument can be null, and its schema says so")
    func strictSchemas() throws {
        let http = TestHTTPClient(TestNode { $0.allowsMCPWrites = true })
        let calls: [(MCPTool, [String: String])] = [
            (.write, ["key": "k", "content": "a"]), (.grep, ["pattern": "a"]), (.list, [:]),
            (.edit, ["key": "k", "old_text": "a", "new_text": "b"]), (.read, ["key": "k"]),
            (.delete, ["key": "k"]), (.delete, ["prefix": "k"]),
        ]
        for (tool, given) in calls {
            var members: [String] = []
            for parameter in tool.parameters {
                let types = parameter.schema.json["anyOf"]?.items ?? []
                #expect(types.contains(OpenAPISchema.null.json) != parameter.isRequired)
                let value = given[parameter.name].map { "\"\($0)\"" } ?? "null"
                members.append("\"\(parameter.name)\":\(value)")
            }
            let result = try http.tool(tool.name, members.joined(separator: ","))
            #expect(result.error == nil)
        }
    }

    @Test("a token confines every tool to its prefix (U1)")
    func confinement() throws {
        let node = try SecureTestNode()
        node.test.node.context.reconfigure { $0.allowsMCPWrites = true }
        let http = TestHTTPClient(node.test)
        let token = try node.token(Role.write.rules(prefixes: ["team/"]))
        let grep = try http.tool("grep", #""pattern":"needle""#, token: token)
        #expect(grep.keys("documents") == ["team/a"])
        let list = try http.tool("list", #""delimiter":"/""#, token: token)
        #expect(list.items("prefixes") == [.text("team/")])
        for (tool, rest) in [
            ("read", ""), ("write", #","content":"""#), ("delete", ""),
            ("edit", #","old_text":"needle","new_text":"""#),
        ] {
            let result = try http.tool(tool, #""key":"other/a""# + rest, token: token)
            #expect(result.error == "permission-denied", "\(tool)")
        }
        #expect(
            try http.tool("delete", #""prefix":"o""#, token: token).data?["deleted"] == .number(0))
        let reader = try node.token(Role.read.rules(prefixes: []))
        #expect(
            try http.tool("delete", #""prefix":"o""#, token: reader).error == "permission-denied")
        #expect(try node.text(of: "other/a") == "needle theirs")
        let message = TestMCPResult.message("list", "")
        #expect(http.call("POST /mcp", TestMCPResult.json, body: message).status == 401)
    }

    @Test("lines are joined across reads, and one that is too long is dropped")
    func lines() {
        var splitter = MCPLineSplitter(limit: 4)
        let lines = ["a", "b\n\r\n\ncdefg", "h\nij", "kl\nm"].flatMap {
            splitter.add(Array($0.utf8)[...])
        }
        #expect(lines == [.message([97, 98]), .tooLong, .message(Array("ijkl".utf8))])
        #expect(splitter.finish() == [.message([109])])
    }
}
