import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Listings that the node carries out")
struct NodeListingTests {
    private let test = TestNode()

    @Test(
        "a script that lists keys works on an RPC connection",
        arguments: [
            ("return #redis.call('keys', 'a*')", 2),
            ("return #redis.call('scan', '0')[2]", 3),
        ] as [(String, Int64)])
    func scriptOverRPC(script: String, count: Int64) throws {
        #expect(TestRedisClient(test).run("MSET a1 v a2 v b v") == "+OK\r\n")
        let client = TestRPCClient(test)
        try client.logIn()
        let call = ArgumentVector(["eval", script, "0"].map { Array($0.utf8) })
        let response = try client.call(.commands([call], isTransaction: false))
        guard case .atomic(let reply, _) = response else {
            Issue.record("the script got \(response)")
            return
        }
        #expect(reply == .integer(count))
        #expect(test.node.listings.count == 0)
    }

    @Test("DBSIZE reads no record in any database")
    func countsWithoutListing() {
        let client = TestRedisClient(test)
        _ = client.run("SET a v", "SELECT 1", "MSET a v b v")
        let replies = client.run("DBSIZE", "SELECT 2", "DBSIZE", "SELECT 0", "DBSIZE")
        #expect(replies == ":2\r\n+OK\r\n:0\r\n+OK\r\n:1\r\n")
        #expect(test.node.metrics.listedRecords == 0)
    }
}
