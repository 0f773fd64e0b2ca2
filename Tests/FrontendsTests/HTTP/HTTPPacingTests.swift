import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import NodeTestSupport

@Suite("HTTP requests that wait for the node or for the client")
struct HTTPPacingTests {
    private let test = TestNode()

    @Test(
        "a request waits while the node has no capacity, and then succeeds",
        arguments: [
            ("PUT /v1/keys/k", 204), ("GET /v1/keys/k", 200), ("DELETE /v1/keys/k", 204),
            ("POST /v1/ingest", 200),
        ])
    func capacity(line: String, status: Int) {
        let http = TestHTTPClient(test)
        http.call("PUT /v1/keys/k", body: "old")
        test.node.isHoldingRequests = true
        http.feed(TestHTTPClient.request(line, [], body: Array("{}".utf8)))
        #expect(http.bufferedBytes == 0 && !http.awaitsClient)
        #expect(http.session.isThrottled && !http.session.wantsInput)
        test.node.isHoldingRequests = false
        http.proceed()
        #expect(TestHTTPResponse(http.takeAll()).status == status && http.session.wantsInput)
    }

    @Test("probes are answered while the node has no capacity")
    func probes() {
        test.node.isHoldingRequests = true
        #expect(TestHTTPClient(test).get("/livez").status == 200)
    }

    @Test("a part of a document does not interrupt the wait for the client, which has a timeout")
    func partialDocument() {
        let session = HTTPSession(id: 11)
        var input = IOBuffer()
        var output = IOBuffer()
        let request = IngestFixture.request("", "{\"a\":1}\n{}")
        input.append(Array(request.dropLast(3)))
        session.receive(&input, node: test.node, output: &output)
        #expect(session.awaitsClient && !session.hasYielded)
        input.append(Array("\n".utf8))
        session.receive(&input, node: test.node, output: &output)
        #expect(session.hasYielded)
    }
}
