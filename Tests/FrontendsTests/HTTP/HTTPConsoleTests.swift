import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The web console's routes and the reports that it draws")
struct HTTPConsoleTests {
    private static func client(script: String = "run()") -> TestHTTPClient {
        let files = ["index.html": "<p>", "a.js": script, "a.css": "p{}", "a.svg": "<svg/>"]
        return TestHTTPClient(
            TestNode {
                $0.webConsoleFiles = files.mapValues { Array($0.utf8) }
                $0.requiresAuthentication = true
            })
    }

    @Test(
        "a node that requires a login serves each file with its type and without credentials",
        arguments: [
            ("/ui/?q=a&q=b", "text/html", "<p>"), ("/ui/a.js", "text/javascript", "run()"),
            ("/ui/a.css", "text/css", "p{}"), ("/ui/a.svg", "image/svg+xml", "<svg/>"),
        ])
    func files(_ target: String, _ type: String, _ body: String) {
        let response = Self.client().get(target)
        #expect(response.status == 200 && response.body == body)
        #expect(response.head.contains("content-type: \(type)"))
        #expect(response.head.ranges(of: "content-security-policy").count == 1)
    }

    @Test("only the page may run scripts, and none that are inline or from elsewhere")
    func policy() {
        let http = Self.client()
        let page = http.get("/ui/").head
        for rule in ["script-src 'self';", "frame-ancestors 'none'", "trusted-types 'none'"] {
            #expect(page.contains(rule))
        }
        #expect(!page.contains("sandbox") && !page.contains("unsafe"))
        for target in ["/ui/a.svg", "/ui/missing.html", "/v1/keys/index.html"] {
            #expect(http.get(target).head.contains("default-src 'none'; sandbox"))
        }
    }

    @Test("a cached file is valid until its contents change")
    func validation() throws {
        let head = Self.client().get("/ui/a.js").head
        let tag = try #require(head.firstMatch(of: /etag: (\S+)/)).1
        let request = "GET /ui/a.js HTTP/1.1\r\nHost: a\r\nIf-None-Match: \"x\", W/\(tag)\r\n\r\n"
        #expect(TestHTTPResponse(Self.client().send(request)).status == 304)
        #expect(TestHTTPResponse(Self.client(script: "new()").send(request)).body == "new()")
    }

    @Test("the root leads to the console, and a node without the files says so")
    func redirects() {
        for target in ["/", "/ui"] {
            let response = Self.client().get(target)
            #expect(response.status == 302 && response.head.contains("location: ui/\r\n"))
            let missing = TestHTTPClient(TestNode()).get(target)
            #expect(missing.status == 404 && missing.body?.contains("no web console") == true)
        }
        #expect(Self.client().get("/ui/../ui/a.js").status == 404)
    }

    @Test("the status counts a member's reads, writes and greps")
    func activity() throws {
        let http = TestHTTPClient(TestNode())
        _ = http.send("PUT /v1/keys/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx")
        _ = (http.get("/v1/keys/a"), http.get("/v1/keys/b"))
        for _ in 0..<3 { _ = http.get("/v1/grep?pattern=x") }
        http.test.advance(.milliseconds(500))
        let body = try #require(http.get("/v1/status").body)
        let counts = try #require(
            body.firstMatch(of: /"uptime_milliseconds":(\d+),"reads":2,"writes":1,"greps":3/))
        #expect(Int(counts.1) ?? 0 >= 500)
        #expect(body.contains(#""memory_use":{"resident":0,"store":"#))
    }

    @Test("the topology lists the owners of the partitions only on request")
    func owners() {
        let http = TestHTTPClient(TestNode())
        let table = Array(repeating: "[0]", count: Partition.count).joined(separator: ",")
        #expect(http.get("/v1/topology?owners=true").body?.contains("[\(table)]") == true)
        #expect(http.get("/v1/topology").body?.contains("owners") == false)
        #expect(http.get("/v1/topology?owners=yes").status == 400)
    }
}
