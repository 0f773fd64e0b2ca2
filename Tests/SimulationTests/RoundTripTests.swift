import Foundation
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Round trips and bytes between nodes that are 80 ms apart")
struct RoundTripTests {
    /// A row of the manual's table. Each `@` in a command stands for a new hash tag.
    private struct Row {
        let name: String
        var setup: [String] = []
        let commands: [String]
    }

    private static let value = String(repeating: "v", count: 100)

    private static func words(_ count: Int, _ word: (Int) -> String) -> String {
        (0..<count).map(word).joined(separator: " ")
    }

    private static func fields(_ count: Int) -> String {
        "HSET @ " + words(count) { "f\($0) \(value)" }
    }
    private static let queue = "RPUSH @ " + words(500) { "\($0)\(value)" }
    private static let large = "SET @ " + String(repeating: value, count: 1000)
    private static let group = ["XGROUP CREATE @ g 0 MKSTREAM", "XADD @ * f \(value)"]

    private static let rows = [
        Row(name: "`GET`", setup: ["SET @ \(value)"], commands: ["GET @"]),
        Row(name: "`SET`", commands: ["SET @ \(value)"]),
        Row(name: "`EXISTS` or `TTL` of 100 KB", setup: [large], commands: ["EXISTS @"]),
        Row(name: "`HGET` in a hash of 10 KB", setup: [fields(100)], commands: ["HGET @ f1"]),
        Row(name: "`HGET` in a chunked hash", setup: [fields(1000)], commands: ["HGET @ f1"]),
        Row(name: "`DEL`", setup: ["SET @ \(value)"], commands: ["DEL @"]),
        Row(name: "`INCR`", commands: ["INCR @"]),
        Row(name: "`HSET` in a hash of 10 KB", setup: [fields(100)], commands: ["HSET @ f1 new"]),
        Row(name: "`BRPOP` with 500 jobs waiting", setup: [queue], commands: ["BRPOP @ 1"]),
        Row(name: "`BRPOP` on three keys", setup: ["RPUSH @ a b"], commands: ["BRPOP @a @b @ 1"]),
        Row(
            name: "`BLMOVE` with 500 jobs waiting", setup: [queue],
            commands: ["BLMOVE @ @b RIGHT LEFT 1"]),
        Row(
            name: "`XREADGROUP BLOCK`", setup: group,
            commands: ["XREADGROUP GROUP g c BLOCK 1000 STREAMS @ >"]),
        Row(
            name: "`MULTI` with `HSET` and `LPUSH`, 500 jobs waiting", setup: [queue],
            commands: ["MULTI", "HSET @job f \(value)", "LPUSH @ \(value)", "EXEC"]),
        Row(name: "`PUBLISH`", commands: ["PUBLISH news \(value)"]),
        Row(name: "pipeline: 100 `SET` of one key", commands: (0..<100).map { "SET @ \($0)" }),
        Row(
            name: "pipeline: 20 × (`LPUSH`, `LLEN`)",
            commands: (0..<20).flatMap { _ in ["LPUSH @ \(value)", "LLEN @"] }),
        Row(
            name: "pipeline: 25 `MULTI` blocks",
            commands: (0..<25).flatMap { ["MULTI", "SET @\($0) 1", "SADD @s\($0) 1", "EXEC"] }),
        Row(
            name: "pipeline: 50 × (`SET`, `PUBLISH`)",
            commands: (0..<50).flatMap { ["SET @\($0) \(value)", "PUBLISH news \($0)"] }),
    ]

    /// The numbers of the manual's rows: round trips and kilobytes on three nodes, then on six.
    private static func documented() throws -> [String: [Double]] {
        let page = URL(filePath: #filePath).appending(path: "../../../docs/operations/zones.md")
        var table: [String: [Double]] = [:]
        for line in try String(contentsOf: page.standardized, encoding: .utf8).split(
            separator: "\n")
        {
            let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            if cells.count == 5 { table[cells[0]] = cells.dropFirst().compactMap(Double.init) }
        }
        return table
    }

    @Test("each kind of command costs what the manual says", .long, arguments: ["abc", "aabbcc"])
    func table(_ zones: String) throws {
        let cluster = DistantCluster(zones)
        let table = try Self.documented()
        let client = try cluster.connect(to: 0)
        for (number, row) in Self.rows.enumerated() {
            // Repairs of the setup spare at least one of the samples.
            let costs = try (0..<3).map { sample in
                let tag = try cluster.tag("\(number).\(sample).") {
                    zones.count == 3 ? $0[0] != 0 : !$0.contains(0)
                }
                client.call(row.setup.map { $0.replacing("@", with: tag) })
                cluster.advance(DistantCluster.roundTrip * 2)
                return cluster.cost(
                    of: row.commands.map { $0.replacing("@", with: tag) }, on: client)
            }
            #expect(!costs.flatMap(\.replies).contains { $0.hasPrefix("-") }, "\(row.name)")
            let roundTrips = costs.map(\.roundTrips).min()?.rounded() ?? 0
            let kilobytes = Double(costs.map(\.bytes).min() ?? 0) / 1000
            let expected = (table[row.name] ?? []).dropFirst(zones.count == 3 ? 0 : 2)
            #expect(
                roundTrips == expected.first && kilobytes <= expected.dropFirst().first ?? 0,
                "\(zones) \(row.name): \(roundTrips) round trips, \(kilobytes) KB")
        }
    }

    /// The commands of one turn, and the least turns that 30 clients complete in a round trip.
    private static let hotKeys: [(commands: [String], rate: Int)] = [
        (["INCR n"], 7), (["BRPOP q 1"], 7), (["BRPOP high middle q 1"], 3),
        (["BLMOVE q @ RIGHT LEFT 1"], 3), (["MULTI", "HSET @ f v", "LPUSH e job", "EXEC"], 3),
        (["SET s 1", "EXPIRE s 60", "GET s"], 1),
    ]

    @Test(
        "clients of all nodes share a hot key without errors or empty replies", .long,
        arguments: hotKeys.indices)
    func hotKey(_ index: Int) throws {
        let cluster = DistantCluster("abc")
        let (commands, rate) = Self.hotKeys[index]
        let clients = try (0..<30).map { try cluster.connect(to: $0 % 3) }
        clients[0].call("RPUSH q " + Self.words(2000) { "\($0)" })
        let replies = cluster.repeatCalls(of: clients, for: DistantCluster.roundTrip * 100) {
            client, turn in commands.map { $0.replacing("@", with: "job\(client).\(turn)") }
        }
        #expect(replies.filter { $0.hasPrefix("-") || $0 == "nil" } == [])
        #expect(replies.count >= 100 * rate)
        if commands[0].hasPrefix("B") { #expect(Set(replies).count == replies.count) }
    }

    @Test("a pipeline that takes longer than the timeout has no errors")
    func longPipeline() throws {
        let client = try DistantCluster("abc").connect(to: 0)
        // Requests at ALL join no batch.
        let replies = client.call(["CONSISTENCY ALL"] + (0..<80).map { "SET k \($0)" } + ["GET k"])
        #expect(replies == Array(repeating: "OK", count: 81) + ["79"])
    }

    @Test("the commands of a batch give the replies that they give one at a time")
    func batchedReplies() throws {
        let commands = [
            "SET @ a", "GET @", "SETEX @ 100 bb", "STRLEN @", "TTL @", "TYPE @", "EXISTS @ @",
            "DEL @",
            "GET @", "DEL @", "HSET @ f 1", "GET @", "HLEN @", "HGET @ g", "SET @ c", "MGET @",
            "GET @",
        ]
        let cluster = DistantCluster("aabc")
        for node in 0..<2 {
            let client = try cluster.connect(to: node)
            let expected = commands.map { client.call($0.replacing("@", with: "{k}1\(node)")) }
            #expect(
                client.call(commands.map { $0.replacing("@", with: "{k}2\(node)") }) == expected)
        }
    }

    @Test("WATCH notices a batch of SETs that leaves the value as it was")
    func unchangedValue() throws {
        let cluster = DistantCluster("abc")
        let watcher = try cluster.connect(to: 0)
        let writer = try cluster.connect(to: 1)
        watcher.call(["SET k 1", "WATCH k"])
        writer.call(["GET k"] + Array(repeating: "SET k 1", count: 5))
        #expect(watcher.call(["MULTI", "SET k 2", "EXEC"]).last == "nil")
    }

    @Test("pipelined blocks and messages keep their order among the connection's other commands")
    func pipelineOrder() throws {
        let cluster = DistantCluster("abc")
        let client = try cluster.connect(to: 0)
        let subscriber = try cluster.connect(to: 1)
        subscriber.call("SUBSCRIBE news")
        let replies = client.call([
            "SET a 1", "PUBLISH news first", "MULTI", "INCR a", "PUBLISH news second", "INCR b",
            "EXEC", "PUBLISH news third", "RENAME a c", "MULTI", "GET c", "EXEC", "GET a",
            "SELECT 1", "MSET c 7 d 8", "MSET d 9 e 9", "MGET c d",
        ])
        #expect(
            replies.filter { $0 != "QUEUED" && $0 != "OK" }
                == ["1", "[2 1 1]", "1", "[2]", "nil", "[7 9]"])
        #expect(
            subscriber.takeReplies() == ["first", "second", "third"].map { "[message news \($0)]" })
    }

    @Test("SCAN returns about COUNT keys for each round trip", .long, arguments: [200, 20_000])
    func scan(_ count: Int) throws {
        let client = try DistantCluster("aabbcc").connect(to: 0)
        client.call((0..<count).map { "SET key\($0) 1" })
        var cursor: Substring = "0"
        var pages: [ArraySlice<Substring>] = []
        repeat {
            let words = client.call("SCAN \(cursor) COUNT 1000").split { "[] ".contains($0) }
            cursor = words[0]
            pages.append(words.dropFirst())
        } while cursor != "0" && pages.count < 100
        #expect(pages.joined().count == count && Set(pages.joined()).count == count)
        #expect(pages.count <= 1 + count / 800 && pages.allSatisfy { $0.count < 1500 })
    }

    @Test("a distant node is passed over as a proposer and named, until its links recover")
    func distantProposer() throws {
        let near = Duration.milliseconds(1)
        let cluster = DistantCluster("abc") { $0 == 2 || $1 == 2 ? DistantCluster.roundTrip : near }
        let client = try cluster.connect(to: 0)
        let key = try cluster.tag { $0[0] == 2 }
        func named() -> [Int] {
            (0..<3).filter { cluster.node($0) { $0.health.warning != nil } == true }
        }
        #expect(named() == [2])
        #expect(cluster.cost(of: ["INCR \(key)"], on: client).roundTrips < 0.5)
        client.call("PUBLISH news hello")
        #expect(cluster.cost(of: ["PUBLISH news hello"], on: client).roundTrips < 0.5)
        try cluster.connect(to: 2).call("SUBSCRIBE news")
        cluster.advance(.seconds(1))
        #expect(client.call("PUBLISH news hello") == "1")
        cluster.simulator.network.setRoundTrips { _, _ in near }
        cluster.advance(.seconds(4))
        #expect(named() == [])
    }

    @Test(
        "a connection at LOCAL_QUORUM reads its own writes (R4)", .long,
        arguments: [
            (["HSET @ f new"], "HGET @ f", "new"), (["GETDEL @s"], "GET @s", "nil"),
            (["MSET @ new @s new"], "GET @", "new"), (["BRPOP @l 1"], "LLEN @l", "0"),
        ])
    func ownWrites(_ write: [String], _ read: String, _ expected: String) throws {
        let cluster = DistantCluster("aabc") {
            .milliseconds([$0, $1].contains(1) && ![$0, $1].contains(0) ? 200 : 2)
        }
        // Node 1 is the owner in the zone of node 0, and hears late from the other zones.
        let tag = try cluster.tag { $0.contains(1) && $0[0] != 1 }
        let client = try cluster.connect(to: 0)
        client.call(["CONSISTENCY ALL", "SET \(tag)s old", "RPUSH \(tag)l job"])
        cluster.advance(.seconds(1))
        let commands = ["CONSISTENCY LOCAL_QUORUM"] + write + [read]
        #expect(client.call(commands.map { $0.replacing("@", with: tag) }).last == expected)
    }

    @Test("a connection that delivers nothing is replaced")
    func silentConnections() throws {
        let cluster = DistantCluster("abc")
        for machine in cluster.simulator.machines {
            for link in (machine.process?.links ?? [:]).values {
                link.connection?.isCalleeOpen = false
            }
        }
        let client = try cluster.connect(to: 0)
        let start = cluster.simulator.now
        #expect(client.call("SET k 1").hasPrefix("-"))
        #expect(cluster.simulator.now - start < 4_500_000_000, "before redis-py repeats a command")
        cluster.advance(.seconds(8))
        #expect(client.call("SET k 2") == "OK")
    }

    @Test(
        "a transaction with deltas is all-or-nothing whenever its node fails (C5)", .long,
        arguments: 1...8)
    func lostCoordinator(_ halfRoundTrips: Int) throws {
        let cluster = DistantCluster("aabbcc")
        let source = try cluster.tag("s") { $0.contains(0) }
        let target = try cluster.tag("t") { !$0.contains(0) }
        let mover = try cluster.connect(to: 0)
        let reader = try cluster.connect(to: 2)
        mover.call([source, target].map { Self.queue.replacing("@", with: $0) })
        mover.send(["LMOVE \(source) \(target) LEFT RIGHT"])
        cluster.advance(DistantCluster.roundTrip / 2 * halfRoundTrips - .milliseconds(1))
        cluster.simulator.crash(0)
        cluster.advance(.seconds(15))
        let isMoved = halfRoundTrips > 2
        #expect(
            reader.call(["LLEN \(source)", "LLEN \(target)", "LINDEX \(target) -1"])
                == (isMoved
                    ? ["499", "501", "0" + Self.value] : ["500", "500", "499" + Self.value]))
        if halfRoundTrips == 3 { #expect(cluster.sum(\.transactionsRecovered) > 0) }
    }
}
