import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Collections above the maximum value size")
struct LargeCollectionTests {
    private static let limit = 2000

    private static func client() -> TestRedisClient {
        TestRedisClient(
            TestNode {
                $0.limits.maxValueSize = limit
                $0.limits.chunkSize = 256
            })
    }

    private static func elements(_ numbers: Range<Int>, size: Int = 100) -> [String] {
        numbers.map { "\($0)" + String(repeating: "x", count: size) }
    }

    private static func adding(_ elements: [String], with name: String) -> [String] {
        switch name {
        case "HSET": [name, "k"] + elements.flatMap { [$0, "v"] }
        case "ZADD": [name, "k"] + elements.flatMap { ["\($0.count)", $0] }
        default: [name, "k"] + elements
        }
    }

    private static let types = [
        ("HSET", "HLEN"), ("SADD", "SCARD"), ("ZADD", "ZCARD"), ("RPUSH", "LLEN"),
        ("LPUSH", "LLEN"),
    ]

    @Test("a collection grows by commands that each exceed the limit", arguments: types)
    func growsInBatches(_ add: String, _ count: String) {
        let client = Self.client()
        for start in stride(from: 0, to: 200, by: 50) {
            let command = Self.adding(Self.elements(start..<start + 50), with: add)
            #expect(client.complete(command).hasPrefix(":"))
        }
        #expect(client.complete([count, "k"]) == ":200\r\n")
        let refused = client.complete(Self.adding(Self.elements(0..<1, size: 2500), with: add))
        #expect(refused.hasPrefix("-ERR an element would have 250"))
        #expect(client.complete([count, "k"]) == ":200\r\n")
    }

    @Test("elements near the limit stay out of the root record", arguments: types)
    func largeElements(_ add: String, _ count: String) {
        let client = Self.client()
        _ = client.complete(Self.adding(Self.elements(0..<20, size: 1900), with: add))
        #expect(client.complete([count, "k"]) == ":20\r\n")
        #expect(client.test.node.replica.valueLength(of: "k", Partition(of: "k")) < 2 * Self.limit)
    }

    @Test("a stream takes entries near the limit, but none above it")
    func largeEntries() {
        let client = Self.client()
        for entry in Self.elements(0..<5, size: 1500) {
            #expect(client.complete(["XADD", "k", "*", "f", entry]).hasPrefix("$"))
        }
        let refused = client.complete(["XADD", "k", "*"] + Self.elements(0..<2, size: 1500))
        #expect(refused.hasPrefix("-ERR an entry would have"))
    }

    @Test("RESTORE takes a DUMP payload above the limit for an argument")
    func restoresOwnDump() {
        let client = Self.client()
        var list: StoredValue?
        let context = AtomicCommand.Context(now: GrepvineTime(milliseconds: 1), maxValueSize: 2000)
        let push = (["rpush"] + Self.elements(0..<70, size: 1000)).map { Array($0.utf8) }
        _ = AtomicCommand(push).apply(to: &list, context)
        guard case .bytes(let payload) = AtomicCommand("dump").apply(to: &list, context) else {
            Issue.record("DUMP failed")
            return
        }
        let start = "*4\r\n$7\r\nrestore\r\n$1\r\nk\r\n$1\r\n0\r\n$\(payload.count)\r\n"
        #expect(client.finish(Array(start.utf8) + payload + [13, 10]) == "+OK\r\n")
        #expect(client.complete(["LLEN", "k"]) == ":70\r\n")
    }

    @Test("only a small round is taken for abandoned after a second", arguments: [1, 300])
    func slowRound(count: Int) {
        // Without one-phase rounds, a small round prepares too.
        let cluster = ThreeNodeCluster { $0.limits.allowsOnePhaseRounds = false }
        let proposer = cluster.nodes[0]
        let replica = cluster.nodes[1]
        let arguments = ["sadd"] + Self.elements(0..<count, size: 1000)
        let add = QueuedCommand(
            AtomicCommand(arguments.map { Array($0.utf8) }), for: .none,
            until: proposer.now.instant + .seconds(5))
        proposer.change {
            $0.atomicCommands.proposer.propose(add, on: GrepvineKey("k"), $0.context, $0.replica)
        }
        proposer.node.endBatch()
        cluster.isolated = [2]
        cluster.delayed = (1, 0)
        _ = cluster.exchange()
        replica.advance(.milliseconds(1500))
        #expect((replica.metrics.abandonedPromises > 0) == (count == 1))
    }

    @Test("SMOVE and RENAMENX load only the chunks that they need")
    func loadsFewChunks() {
        // The root of a set of 20 MB in two chunks.
        let root = StoredValue(
            Array("\t2\n\ta\t9\t10000000\t0\n\tb\t9\t10000000\t5\n".utf8), .chunkedSet)
        let context = AtomicCommand.Context(now: GrepvineTime(milliseconds: 1), maxValueSize: 2000)
        var transaction = TransactionContext(
            TransactionInputs(["from": root, "to": root]), context)
        #expect(
            transaction.perform(AtomicCommand("renamenx", "from", "to").arguments) == .integer(0))
        _ = transaction.perform(AtomicCommand("smove", "from", "to", "member").arguments)
        #expect(transaction.missingInput != nil)
    }

    @Test("a change inside a long list replaces only one chunk")
    func changesOneChunk() {
        let client = Self.client()
        let elements = Self.elements(0..<200)
        _ = client.complete(["RPUSH", "k"] + elements)
        func chunks() -> Set<[UInt8]> {
            var root: [UInt8] = []
            client.test.change {
                root = $0.replica.loadRecord("k", Partition(of: "k"), $0.context)?.value ?? []
            }
            return Set(RootRecord.chunkNames(in: root))
        }
        for command in [
            ["LREM", "k", "0", elements[50]], ["LSET", "k", "100", "new"],
            ["LINSERT", "k", "AFTER", elements[150], "new"],
        ] {
            let before = chunks()
            #expect(!client.complete(command).hasPrefix("-"))
            #expect(before.subtracting(chunks()).count == 1)
        }
        #expect(client.complete(["LPOS", "k", "new", "COUNT", "0"]) == "*2\r\n:100\r\n:150\r\n")
    }
}
