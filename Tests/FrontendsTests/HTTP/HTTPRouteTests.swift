import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import Testing

@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("HTTP routes, request IDs and reports")
struct HTTPRouteTests {
    private static func members(_ value: JSONValue?) -> [String: JSONValue] {
        guard case .object(let members)? = value else { return [:] }
        return Dictionary(uniqueKeysWithValues: members.map { ($0.name, $0.value) })
    }

    private static func json(_ response: TestHTTPResponse) throws -> [String: JSONValue] {
        members(try JSONValue(decoding: try #require(response.body).utf8))
    }

    @Test("the OpenAPI description has exactly the methods and paths that are served")
    func description() throws {
        let test = TestNode()
        let paths = Self.members(
            try Self.json(TestHTTPClient(test).get("/v1/openapi.json"))["paths"])
        #expect(Set(paths.keys) == Set(HTTPRoute.table.filter(\.isInOpenAPI).map(\.path)))
        for (path, item) in paths {
            for method in OpenAPIDocument.methods {
                let target = path.replacing(/\{\w+\}/, with: "0123456789abcdef")
                let http = TestHTTPClient(test)
                var reply = http.send("\(method) \(target) HTTP/1.1\r\nHost: a\r\n\r\n")
                for _ in 0..<200 where reply.isEmpty {
                    test.advance(.milliseconds(10))
                    reply = http.send("")
                }
                http.close()
                let status = TestHTTPResponse(reply).status
                let responses = Self.members(Self.members(item)[method.lowercased()])["responses"]
                let isDescribed = Self.members(responses)["\(status)"] != nil
                #expect(
                    responses == nil ? status == 405 : isDescribed, "\(method) \(path) \(status)")
            }
        }
    }

    @Test("every route has a unique name and describes its placeholder and its body")
    func table() {
        #expect(Set(HTTPRoute.table.map(\.name)).count == HTTPRoute.table.count)
        for route in HTTPRoute.table
        where route.isInOpenAPI && OpenAPIDocument.methods.contains(route.method) {
            let described = route.parameters.filter { $0.location == .path }.map { "{\($0.name)}" }
            #expect(route.path.matches(of: /\{\w+\}/).map { String($0.output) } == described)
            let ignoresBody = if case .none = route.body { true } else { false }
            #expect(route.requestBody.isEmpty == ignoresBody, "\(route.name)")
        }
    }

    @Test("a request's ID is in the header, the problem and the log; an unsafe ID is replaced")
    func requestIDs() throws {
        let http = TestHTTPClient(TestNode())
        var seen: Set<String> = []
        for offered in ["trace-1", "", "a b", "a\"", "é", String(repeating: "x", count: 129)] {
            let response = TestHTTPResponse(
                http.send("GET /x HTTP/1.1\r\nHost: a\r\nX-Request-Id: \(offered)\r\n\r\n"))
            let id = String(try #require(response.head.firstMatch(of: /x-request-id: (\S+)/)).1)
            #expect((id == offered) == (offered == "trace-1") && seen.insert(id).inserted)
            #expect(try Self.json(response)["request_id"] == .text(id))
            #expect(http.log.last?.fields.first?.value == .text(id))
        }
    }

    @Test("all requests are counted, and the log has a bounded number of them")
    func logVolume() {
        let http = TestHTTPClient(TestNode())
        for _ in 0..<50 { _ = (http.get("/v1/topology"), http.get("/livez")) }
        #expect(http.log.count == 20)
        #expect(http.get("/v1/topology?x").status == 400 && http.log.count == 21)
        http.test.advance(.seconds(1))
        _ = http.get("/v1/topology")
        #expect(http.log.last?.fields.last?.value == .integer(30))
        let sample = #"grepvine_http_responses_total{route="getTopology",status="200"} 51"#
        #expect(http.get("/metrics").lines.contains(sample))
    }

    @Test("explain takes a key with slashes and escapes, which the caller must be able to read")
    func explain() throws {
        let node = try SecureTestNode()
        let token = try node.token(Role.read.rules(prefixes: ["team/"]))
        func get(_ target: String) -> TestHTTPResponse {
            let request = "GET \(target) HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer \(token)"
            return TestHTTPResponse(TestHTTPClient(node.test).send(request + "\r\n\r\n"))
        }
        let key = Self.members(try Self.json(get("/v1/explain/team/a%2F+%20"))["key"])
        #expect(key == ["text": .text("team/a/+ ")])
        for target in ["/v1/explain/other", "/v1/status", "/v1/topology"] {
            #expect(get(target).status == 403)
        }
    }

    @Test("JSON output escapes the characters at which some readers end a line")
    func lineBreaks() {
        #expect(
            JSONWriter.quoted("\u{85}a\u{2028}\u{2029}\n\u{2027}\u{a8}\u{145}\u{3028}")
                == #""\u0085a\u2028\u2029\n"# + "\u{2027}\u{a8}\u{145}\u{3028}\"")
    }
}
