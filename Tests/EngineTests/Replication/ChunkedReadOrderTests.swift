import Testing

@testable import NodeTestSupport

@Suite("Pipelined reads of a collection that the coordinator does not know to be chunked")
struct ChunkedReadOrderTests {
    private static let element = String(repeating: "x", count: 200)

    @Test(
        "a read does not see the write that follows it, whether or not it needs a chunk",
        arguments: [
            (["LINDEX", "k", "500"], "$200\r\n\(element)\r\n"),
            (["LINDEX", "k", "0"], "$200\r\n\(element)\r\n"),
            (["LLEN", "k"], ":1000\r\n"),
        ])
    func readBeforeWrite(read: [String], reply: String) {
        let cluster = ThreeNodeCluster(owners: 2)
        _ = cluster.call([["RPUSH", "k"] + Array(repeating: Self.element, count: 1000)])
        #expect(cluster.call([read, ["LTRIM", "k", "1", "0"]]).reply == reply + "+OK\r\n")
    }
}
