import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The read barrier of greps, counts and listings (G5)")
struct ReadBarrierTests {
    private let test = QuorumGrepCluster()

    private var listedPartitions: UInt64 {
        test.cluster.nodes.reduce(0) { $0 + $1.metrics.grep.listedPartitions }
    }

    /// Runs a Redis command on the first node, and lets time pass until it has a reply.
    private func call(_ command: String...) -> String {
        var reply = test.cluster.call([command]).reply
        for _ in 0..<1000 where reply.isEmpty {
            test.cluster.advance(.milliseconds(10))
            reply = test.cluster.call([]).reply
        }
        return reply
    }

    /// The keys in a reply, which all begin with `k`.
    private func keys(in reply: String) -> [String] {
        reply.split(separator: "\r\n").filter { $0.first == "k" }.map(String.init).sorted()
    }

    /// Stores keys of one partition on all nodes, too many for a listing to be the first choice.
    private func fillPartition(_ count: Int = 100) {
        for number in 0..<count {
            test.store(GrepvineKey("k{p}\(number)"), "hay", 1, on: [0, 1, 2])
        }
    }

    @Test(
        "every query reflects the writes and deletes that any two owners have",
        arguments: ["DBSIZE", "KEYS", "SCAN", "count", "grep"], [nil, 1] as [Int?])
    func randomHistories(query: String, silent: Int?) {
        var random = SeededGenerator(testSeed: UInt64(query.utf8.count + (silent ?? 0) * 10))
        var live: Set<String> = []
        for number in 1...90 {
            let key = "k{\(number % 3)}\(Int.random(in: 0..<15, using: &random))"
            let isDelete = Int.random(in: 0..<3, using: &random) == 0
            let missed = Int.random(in: 0..<4, using: &random)
            test.store(
                GrepvineKey(key), isDelete ? nil : "needle", number,
                on: [0, 1, 2].filter { $0 != missed })
            if isDelete { live.remove(key) } else { live.insert(key) }
        }
        if let silent { test.cluster.isolated = [silent] }
        switch query {
        case "DBSIZE": #expect(call("DBSIZE") == ":\(live.count)\r\n")
        case "KEYS": #expect(keys(in: call("KEYS", "*")) == live.sorted())
        case "SCAN": #expect(keys(in: call("SCAN", "0", "COUNT", "1000")) == live.sorted())
        case "count": #expect(test.grep { $0.grouping = .total }.rows == ["=\(live.count)"])
        default: #expect(test.grep().keys == live.sorted().map { GrepvineKey($0) })
        }
    }

    @Test("without a quorum a count fails, unless the connection reads at ONE")
    func noQuorum() {
        test.store("k", "needle", 1, on: [0, 1, 2])
        test.cluster.isolated = [1, 2]
        #expect(call("DBSIZE").first == "-")
        #expect(call("CONSISTENCY", "READ", "ONE") == "+OK\r\n")
        #expect(call("DBSIZE") == ":1\r\n")
    }

    @Test("equal owners exchange one short message each way")
    func atRest() {
        fillPartition()
        let before = test.cluster.bytesDelivered
        let (reply, frames) = test.cluster.call([["DBSIZE"]])
        #expect(reply == ":100\r\n" && frames[.barrier] == 1 && frames[.barrierReply] == 1)
        #expect(test.cluster.bytesDelivered - before < 400)
    }

    @Test("a count waits for a barrier as long as its round trips take", arguments: [1, 300])
    func slowLinks(roundTrip: Int) {
        fillPartition()
        let peers = test.cluster.nodes[0].node.context.peers
        let others = test.cluster.nodes.dropFirst().map(\.node.id)
        for peer in others + others + others {
            peers.distance.record(.milliseconds(roundTrip), of: peer, reporting: nil)
        }
        peers.distance.update(peers: others, members: 3)
        #expect(test.cluster.client.send(TestRedisClient.command(["DBSIZE"])).isEmpty)
        for _ in 0..<6 { test.cluster.advance(.milliseconds(100)) }
        let (reply, frames) = test.cluster.call([])
        let hasReplacedOwner = frames[.keys] != nil
        #expect(reply == ":100\r\n" && hasReplacedOwner == (roundTrip == 1))
    }

    @Test("owners that are never equal at one moment agree without a listing")
    func writesInFlight() {
        fillPartition()
        func write(_ number: Int, on owners: [Int]) {
            test.store(GrepvineKey("k{p}\(number)"), "hay", number, on: owners)
        }
        var reply = ""
        var number = 101
        write(number, on: [1, 2])
        reply = test.cluster.call([["DBSIZE"]]).reply
        while reply.isEmpty, number < 200 {
            write(number, on: [0])
            number += 1
            write(number, on: [1, 2])
            test.cluster.advance(.milliseconds(1))
            reply = test.cluster.call([]).reply
        }
        #expect(number < 105 && reply == ":\(number - 1)\r\n" && listedPartitions == 0)
    }

    @Test("an owner that has missed writes is passed over for one that is equal")
    func laggingVoucher() {
        fillPartition()
        test.store("k{p}new", "hay", 2, on: [0, 2])
        #expect(call("DBSIZE") == ":101\r\n" && listedPartitions == 0)
    }

    @Test("a partition of several pages is listed, and only its missing records are fetched")
    func largePartition() {
        let count = LocalReplica.maxBarrierKeys + 100
        fillPartition(count)
        for number in 0..<7 { test.store(GrepvineKey("k{p}\(number)"), nil, 2, on: [1, 2]) }
        #expect(call("DBSIZE") == ":\(count - 7)\r\n")
        #expect(listedPartitions == 1 && test.metrics.disputedKeys == 7)
    }
}
