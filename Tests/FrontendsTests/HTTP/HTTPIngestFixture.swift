import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// One node or three, with an HTTP connection to each, for the tests of ingest.
final class IngestFixture {
    let nodes: [TestNode]
    let cluster: ThreeNodeCluster?
    var clients: [TestHTTPClient]

    init(_ node: TestNode) {
        nodes = [node]
        cluster = nil
        clients = [TestHTTPClient(node)]
    }

    init(owners: Int, _ configure: (inout NodeConfiguration) -> Void = { _ in }) {
        let cluster = ThreeNodeCluster(owners: owners, zones: ["", "", ""], configure)
        if let topology = cluster.nodes[0].topology {
            var draft = TopologyDraft(topology)
            draft.settings.version = 1
            cluster.install(draft.build())
        }
        nodes = cluster.nodes
        self.cluster = cluster
        clients = nodes.map { TestHTTPClient($0) }
    }

    static func request(_ query: String, _ body: String, _ headers: [String] = []) -> [UInt8] {
        let lines = ["POST /v1/ingest?\(query) HTTP/1.1", "Host: a"] + headers
        let head = lines.joined(separator: "\r\n") + "\r\nContent-Length: \(body.utf8.count)"
        return Array((head + "\r\n\r\n" + body).utf8)
    }

    /// Returns lines of NDJSON whose member `id` has the given numbers.
    static func lines(_ numbers: Range<Int>, padding: Int = 0) -> String {
        let text = String(repeating: "x", count: padding)
        return numbers.map { #"{"id":\#($0),"m":"\#(text)"}"# + "\n" }.joined()
    }

    func post(_ query: String, _ body: String, _ headers: [String] = [], via index: Int = 0)
        -> TestHTTPResponse
    {
        clients[index].feed(Self.request(query, body, headers))
        return response(of: index)
    }

    /// Runs the nodes until a connection has a response, for at most 20 simulated seconds.
    func response(of index: Int) -> TestHTTPResponse {
        for round in 0..<300 where clients[index].bufferedBytes == 0 {
            step(.milliseconds(round < 100 ? 1 : 100))
        }
        return TestHTTPResponse(clients[index].takeAll())
    }

    func step(_ time: Duration = .milliseconds(1)) {
        _ = cluster?.exchange()
        for node in nodes { node.advance(time) }
        for client in clients { client.proceed() }
    }

    /// Returns the record of a key in the local store of a node.
    func stored(_ key: GrepvineKey, at index: Int = 0) -> (
        text: String, type: GrepvineContentType, end: GrepvineTime?
    )? {
        key.bytes.withUnsafeBytes { bytes in
            let hash = nodes[index].node.store.hash(of: bytes, partition: Partition(of: key))
            return nodes[index].node.store.find(bytes, hash)?.record
        }.map { (String(decoding: $0.value, as: UTF8.self), $0.contentType, $0.expiry) }
    }

    func keyCount(at index: Int = 0) -> Int { nodes[index].node.store.liveKeys }
}

extension TestHTTPResponse {
    /// Whether the response has the status, and its body contains each of the texts.
    func has(_ status: Int, _ texts: String...) -> Bool {
        self.status == status && texts.allSatisfy { body?.contains($0) == true }
    }
}
