import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Authentication and authorisation of HTTP")
struct HTTPAccessTests {
    private static let grep = "/v1/grep?pattern=needle"
    private static let team = Role.read.rules(prefixes: ["team/"])

    private static func basic(_ pair: String) -> String {
        var text = Array("Basic ".utf8)
        Base64.append(Array(pair.utf8), to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    @Test(
        "every route of the API refuses missing, wrong, expired and revoked credentials (U1)", .long
    )
    func everyRouteHasARule() throws {
        let node = try SecureTestNode()
        let powerless = "Bearer " + (try node.token([]))
        let invalid: [String?] =
            try node.invalidTokens().map { "Bearer " + $0 }
            + [nil, "Bearer x", "Digest x", "Basic !", Self.basic("ann:wrong")]
        let http = TestHTTPClient(node.test)
        for route in HTTPRoute.table where route.path != "/" && !route.path.hasPrefix("/ui") {
            guard !["/livez", "/readyz"].contains(route.path) else {
                #expect(http.get(route.path).body == "ok\n")
                continue
            }
            let target = route.path.replacing(/\{\w+\}/, with: "0123456789abcdef")
            for header in invalid {
                let response = http.get(target, as: header, method: route.method)
                #expect(response.status == 401, "\(route.name) \(header ?? "")")
                #expect(response.head.contains("www-authenticate: Bearer realm="))
            }
            // MCP checks permissions for each tool call, not for the route.
            if ["getOpenAPI", "mcp"].contains(route.name) { continue }
            #expect(
                http.get(target, as: powerless, method: route.method).status == 403, "\(route.name)"
            )
        }
    }

    @Test("a token, a password and a certificate each give one request the user's keys")
    func validCredentials() throws {
        let node = try SecureTestNode()
        try node.change(.setUser(name: "ann", rules: ["on", ">a:b"] + Self.team, mustBeNew: true))
        let token = try node.token(Self.team)
        let plain = TestHTTPClient(node.test)
        let certified = TestHTTPClient(
            node.test, origin: ConnectionOrigin(address: "a:1", certificate: .user("ann")))
        let ways: [(TestHTTPClient, String?)] = [
            (plain, "bearer " + token), (plain, "Basic YW5uOmE6Yg=="),
            (plain, Self.basic(":" + token)), (certified, nil),
        ]
        for (http, header) in ways {
            let body = try #require(http.get(Self.grep, as: header).body)
            #expect(body.contains("team/a") && !body.contains("other"))
            #expect(http.get("/metrics", as: header).status == 403)
        }
        #expect(plain.get(Self.grep).status == 401)
        #expect(
            plain.get("/metrics", as: "Bearer " + (try node.token(Role.read.rules()))).status == 200
        )
    }

    @Test("a user above its rate gets 429")
    func rateLimit() throws {
        let node = try SecureTestNode()
        let header = "Bearer " + (try node.token(Self.team + ["maxrps=1"]))
        let http = TestHTTPClient(node.test)
        #expect(http.get(Self.grep, as: header).status == 200)
        let response = http.get(Self.grep, as: header)
        #expect(response.status == 429 && response.head.contains("retry-after: 1"))
    }

    @Test("revocation ends a stream")
    func revocation() throws {
        let node = try SecureTestNode()
        let value = Array(String(repeating: "needle in a haystack\n", count: 10_000).utf8)
        for number in 0..<8 {
            _ = try node.admin.call(.set("team/\(number)", value: value, .text, .never, nil))
        }
        let token = try node.token(Self.team)
        let http = TestHTTPClient(node.test)
        http.feed(TestHTTPClient.request(Self.grep, as: "Bearer " + token).utf8)
        #expect(http.isStreaming && http.revalidate())
        try node.change(.revokeToken(id: token))
        #expect(!http.revalidate() && http.isClosing)
        #expect(TestHTTPResponse(http.takeAll()).body == nil)
    }

    @Test("before authentication no body is read, and the reason for not being ready is hidden")
    func beforeAuthentication() {
        let test = TestNode {
            $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
            $0.expectedNodes = 3
            $0.requiresAuthentication = true
        }
        let http = TestHTTPClient(test)
        #expect(http.get("/readyz").body?.contains(#""detail":"the node is not ready""#) == true)
        #expect(http.get("/metrics", as: Self.basic("ann:right")).status == 503)
        let head = "POST /v1/grep HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 9"
        #expect(http.send(head + "\r\n\r\n").hasPrefix("HTTP/1.1 401 ") && http.isClosing)
    }

    @Test("an open node ignores the credentials that were meant for a proxy")
    func openNode() {
        let http = TestHTTPClient(TestNode())
        for header in ["Bearer abc", Self.basic("proxy:secret")] {
            #expect(http.get(Self.grep, as: header).status == 200)
        }
    }
}

extension TestHTTPClient {
    fileprivate static func request(
        _ target: String, as authorization: String?, method: String = "GET"
    ) -> String {
        let header = authorization.map { "Authorization: \($0)\r\n" } ?? ""
        return "\(method) \(target) HTTP/1.1\r\nHost: a\r\n\(header)\r\n"
    }

    /// Sends a request and waits for the delay that follows a failed login.
    fileprivate func get(_ target: String, as authorization: String?, method: String = "GET")
        -> TestHTTPResponse
    {
        var text = send(Self.request(target, as: authorization, method: method))
        for _ in 0..<50 where text.isEmpty {
            test.advance(.milliseconds(100))
            proceed()
            text = takeAll()
        }
        return TestHTTPResponse(text)
    }
}
