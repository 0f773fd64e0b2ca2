import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Changes of cluster settings")
struct ClusterSettingChangeTests {
    private static let defaults = NodeConfiguration().clusterValues

    private static func topology(hasSettings: Bool = true) -> Topology {
        let members = (1...4).map { number in
            Member(
                id: NodeID(high: UInt64(number), low: 1), name: "n\(number)",
                address: GrepvineAddress(host: "h\(number)", port: 1), host: "h\(number)")
        }
        return .initial(
            cluster: "c", clusterID: NodeID(high: 9, low: 9), members: members, replicas: 3,
            settings: hasSettings ? ClusterSettings(flags: [defaults]) : ClusterSettings())
    }

    private static func set(_ name: String, _ value: String, in topology: Topology = topology())
        throws -> Topology?
    {
        try ClusterView(topology).topology(after: .set(name: name, value: value))
    }

    @Test(
        "a change stores the canonical value in the next version, and moves nothing",
        arguments: [
            ("eviction", "S3FIFO", "s3fifo"), ("read-consistency", "ONE", "one"),
            ("write-consistency", "all", "all"), ("max-value-size", "1024k", "1m"),
            ("auto-join", "false", "off"), ("auto-remove-after", "120s", "2m"),
            ("rebalance-bandwidth", "10m", "10m"), ("rebalance-concurrency", "2", "2"),
        ])
    func accepted(name: String, text: String, stored: String) throws {
        let next = try #require(try Self.set(name, text))
        #expect(next.settings.version == 2 && next.plan == nil)
        let expected = Self.defaults.merging([name: stored]) { $1 }
        #expect(next.settings.values == expected)
        #expect(NodeConfiguration().applying(next.settings).clusterValues == expected)
        #expect(try Self.set(name, stored, in: next) == nil)
        let original = try #require(Self.defaults[name])
        #expect(try Self.set(name, original, in: next)?.settings.values == Self.defaults)
    }

    @Test(
        "a bad name or value is refused with what was expected",
        arguments: [
            ("max-memory", "1g", "the cluster settings are replicas, weight.NODE, eviction"),
            ("eviction", "lru", "expected noeviction, s3fifo or volatile-s3fifo"),
            ("max-value-size", "17m", "a size from 1 to 16m"),
            ("auto-remove-after", "5", "never, or a duration from 1s to 30d"),
            ("rebalance-concurrency", "0", "an integer from 1 to 256"),
            ("replicas", "0", "an integer from 1 to 7"), ("replicas", "5", "add nodes first"),
            ("weight.n9", "50", "no member is named"), ("weight.n1", "-1", "from 1 to 10000"),
        ])
    func refused(name: String, text: String, reason: String) {
        let failure = #expect(throws: GrepvineError.self) { try Self.set(name, text) }
        #expect(failure?.message.contains(reason) == true)
        #expect(failure?.isDefinite == true)
    }

    @Test(
        "replicas and weights start a plan that excludes another, and an abort restores them",
        arguments: [("replicas", "2"), ("replicas", "4"), ("weight.n1", "30")])
    func placement(name: String, value: String) throws {
        let planned = try #require(try Self.set(name, value))
        #expect(planned.remainingMoves > 0 && planned.settings.version == 2)
        for other in ["replicas", "weight.n2"] {
            let failure = #expect(throws: GrepvineError.self) {
                try Self.set(other, "1", in: planned)
            }
            #expect(failure?.code == .conflict)
        }
        let slowed = try #require(try Self.set("rebalance-bandwidth", "1m", in: planned))
        #expect(slowed.plan == planned.plan)
        let aborted = try #require(try ClusterView(slowed).topology(after: .abort))
        #expect(aborted.replicas == 3 && aborted.members.allSatisfy { $0.weight == 100 })
        #expect(aborted.settings.version == 4)
        #expect(aborted.settings.values["rebalance-bandwidth"] == "1m")
    }

    @Test(
        "the first value is the safest of the members' flags",
        arguments: [
            ("eviction", ["s3fifo", "noeviction", "s3fifo"], "noeviction"),
            ("eviction", ["s3fifo", "s3fifo"], "s3fifo"),
            ("eviction", ["s3fifo", "volatile-s3fifo"], "volatile-s3fifo"),
            ("read-consistency", ["one", "all", "quorum"], "all"),
            ("write-consistency", ["one", "local_quorum"], "local_quorum"),
            ("max-value-size", ["16m", "100", "1m"], "1m"), ("auto-join", ["on", "off"], "off"),
            ("auto-remove-after", ["1m", "never"], "never"),
            ("auto-remove-after", ["1h", "5m"], "1h"), ("rebalance-bandwidth", ["2g", "1m"], "1m"),
            ("rebalance-concurrency", ["8", "junk", "3"], "3"),
        ])
    func initial(name: String, flags: [String], chosen: String) {
        #expect(ClusterSettings(flags: flags.map { [name: $0] }).values[name] == chosen)
    }

    @Test("a cluster without settings gets them once all members have reported their flags")
    func firstSettings() throws {
        var view = ClusterView(Self.topology(hasSettings: false))
        let flags = Self.defaults.merging(["eviction": "s3fifo"]) { $1 }
        for member in view.topology.members {
            #expect(view.topologyWithFirstSettings == nil)
            #expect(view.nextSettings.values["eviction"] == "noeviction")
            view.flagValues[member.id] = flags
        }
        let next = try #require(view.topologyWithFirstSettings)
        #expect(next.settings.version == 1 && next.settings.values == flags)
    }
}

@Suite("A node that applies cluster settings")
struct AppliedSettingsTests {
    private static func set(_ name: String, _ value: String, at test: TestNode) throws {
        let view = ClusterView(try #require(test.topology))
        let next = try #require(try view.setting(name, to: value))
        test.change { $0.adopt(next) }
    }

    /// Writes 8 MB, and returns the number of rejected writes.
    private static func fill(_ client: TestRedisClient, prefix: String) -> Int {
        let value = String(repeating: "x", count: 1000)
        return (0..<8000).count { client.call("SET", "\(prefix)\($0)", value) != "+OK\r\n" }
    }

    @Test("eviction can be switched on in a full node, and off again (E1)", .long)
    func eviction() throws {
        let test = TestNode { $0.limits.maxMemory = 4 << 20 }
        let client = TestRedisClient(test)
        #expect(Self.fill(client, prefix: "a") > 0)
        try Self.set("eviction", "s3fifo", at: test)
        test.advance(.seconds(1))
        #expect(client.call("CONFIG", "GET", "maxmemory-policy").contains("s3fifo"))
        #expect(Self.fill(client, prefix: "b") == 0)
        #expect(client.call("SET", "kept", "v") == "+OK\r\n")
        try Self.set("eviction", "noeviction", at: test)
        test.advance(.seconds(1))
        #expect(Self.fill(client, prefix: "c") > 0)
        #expect(client.call("EXISTS", "kept") == ":1\r\n")
    }

    @Test("a new limit on values applies to connections that are already open")
    func valueSize() throws {
        let test = TestNode { $0.limits.maxValueSize = 1000 }
        let client = TestRedisClient(test)
        let value = String(repeating: "x", count: 100_000)
        #expect(client.call("SET", "k", value).hasPrefix("-"))
        try Self.set("max-value-size", "150k", at: test)
        #expect(client.call("SET", "k", value) == "+OK\r\n")
        #expect(client.call("APPEND", "k", "y") == ":100001\r\n")
        try Self.set("max-value-size", "10", at: test)
        #expect(client.call("SET", "other", "eleven byte").hasPrefix("-"))
        #expect(client.call("STRLEN", "k") == ":100001\r\n")
    }

    @Test("a restarted node follows the stored settings, and reports only the flags it was given")
    func restart() throws {
        let test = TestNode()
        try Self.set("read-consistency", "all", at: test)
        var configuration = NodeConfiguration()
        configuration.limits.eviction = .s3fifo
        let node = Node(
            configuration: configuration,
            state: PersistedNodeState(id: test.node.id, bootEpoch: 8, topology: test.topology),
            seed: 1, now: test.now)
        let applied = node.configuration
        let evicts = node.store.configuration.evicts
        #expect(applied.readConsistency == .all && applied.limits.eviction == .noeviction)
        #expect(!evicts)
        let reports = node.context.flags.reports(in: test.topology)
        #expect(
            reports.map { "\($0.name) \($0.value) \($0.origin)" } == [
                "eviction noeviction cluster", "eviction.ignored s3fifo configuration",
                "read.consistency all cluster", "settings.version 2 cluster",
            ])
        let warnings = node.effects.count { effect in
            if case .log(let event) = effect { event.name == "settings-differ" } else { false }
        }
        #expect(warnings == 1)
    }
}
