import GrepvineDistCore

@testable import GrepvineEngine

/// Three test nodes with an HTTP connection to each.
final class TestHTTPCluster {
    let cluster = ThreeNodeCluster()
    private let clients: [TestHTTPClient]

    init() { clients = cluster.nodes.map { TestHTTPClient($0) } }

    /// Sends a request to one node, and delivers frames until all nodes are idle.
    @discardableResult
    func call(_ line: String, _ headers: [String] = [], body: String = "", at index: Int = 0)
        -> TestHTTPResponse
    {
        start(line, headers, body: body, at: index)
        return response(at: index)
    }

    /// Sends a request without delivering the frames that it causes.
    func start(_ line: String, _ headers: [String] = [], body: String = "", at index: Int) {
        clients[index].feed(TestHTTPClient.request(line, headers, body: Array(body.utf8)))
    }

    /// Lets the nodes work, and time pass if necessary, until one of them responds.
    func response(at index: Int) -> TestHTTPResponse {
        for _ in 0..<2000 where clients[index].bufferedBytes == 0 {
            let frames = cluster.exchange()
            for client in clients { client.proceed() }
            if frames.isEmpty, clients[index].bufferedBytes == 0 {
                cluster.advance(.milliseconds(20))
            }
        }
        return TestHTTPResponse(clients[index].takeAll())
    }
}

extension TestHTTPClient {
    /// Returns the bytes of a request whose first line starts with `line`, such as `GET /path`.
    static func request(_ line: String, _ headers: [String], body: [UInt8]) -> [UInt8] {
        let lines = [line + " HTTP/1.1", "Host: a", "Content-Length: \(body.count)"] + headers
        return Array((lines.joined(separator: "\r\n") + "\r\n\r\n").utf8) + body
    }

    @discardableResult
    func call(_ line: String, _ headers: [String] = [], body: String = "") -> TestHTTPResponse {
        TestHTTPResponse(send(Self.request(line, headers, body: Array(body.utf8))))
    }
}

extension TestHTTPResponse {
    /// Returns the value of the header with this lowercase name.
    subscript(header name: String) -> String? {
        head.split(separator: "\r\n").first { $0.hasPrefix(name + ": ") }
            .map { String($0.dropFirst(name.count + 2)) }
    }
}
