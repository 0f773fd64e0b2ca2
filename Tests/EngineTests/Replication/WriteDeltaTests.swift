import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Writes as deltas")
struct WriteDeltaTests {
    /// A type of collection: the command that adds an element, and some single changes. A `#` in an
    /// argument stands for the element's number and padding.
    struct Case: CustomTestStringConvertible, Sendable {
        let add: [String]
        let changes: [[String]]

        var testDescription: String { add[0] }

        static let all = [
            Case(add: ["HSET", "k", "f#", "v"], changes: [["HSET", "k", "f#", "new"]]),
            Case(add: ["SADD", "k", "m#"], changes: [["SADD", "k", "n#"], ["SREM", "k", "m#"]]),
            Case(
                add: ["ZADD", "k", "5", "m#"],
                changes: [["ZINCRBY", "k", "1", "m#"], ["ZPOPMIN", "k"]]),
            Case(
                add: ["RPUSH", "k", "e#"],
                changes: [["LPUSH", "k", "n#"], ["RPOP", "k"], ["LSET", "k", "500", "n#"]]),
            Case(
                add: ["XADD", "k", "*", "f", "v#"],
                changes: [["XADD", "k", "MAXLEN", "1000", "*", "f", "v#"]]),
        ]
    }

    private static func command(_ template: [String], _ number: Int, _ padding: Int) -> [String] {
        let text = "\(number):" + String(repeating: "x", count: padding)
        return template.map { $0.hasSuffix("#") ? $0.dropLast() + text : $0 }
    }

    private static func cluster(_ add: [String], padding: Int = 30) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster()
        for start in stride(from: 0, to: 1000, by: 200) {
            _ = cluster.call((start..<start + 200).map { command(add, $0, padding) })
        }
        return cluster
    }

    private static func expectEqualReplicas(_ cluster: ThreeNodeCluster) {
        let digests = cluster.nodes.map {
            $0.node.store.digest(of: Partition(of: GrepvineKey("k")))
        }
        #expect(digests[0] == digests[1] && digests[1] == digests[2])
        #expect(Set((0..<3).map { cluster.value(of: "k", at: $0) }).count == 1)
    }

    @Test(
        "one change to 1,000 elements sends a few kilobytes, with or without chunks", .long,
        arguments: Case.all, [30, 60, 150])
    func bytes(_ type: Case, padding: Int) {
        let cluster = Self.cluster(type.add, padding: padding)
        if padding != 60 { #expect((cluster.nodes[0].node.store.chunks > 0) == (padding == 150)) }
        for change in type.changes {
            let before = (bytes: cluster.bytesDelivered, value: cluster.value(of: "k", at: 0))
            _ = cluster.call([Self.command(change, 500, padding)])
            #expect(cluster.value(of: "k", at: 0) != before.value, "\(change)")
            #expect(cluster.bytesDelivered - before.bytes < 5 << 10, "\(change)")
            Self.expectEqualReplicas(cluster)
        }
    }

    @Test("a compressed value or chunk serves as a base", arguments: [30, 300])
    func compressedBase(padding: Int) {
        let cluster = ThreeNodeCluster {
            $0.limits.valueCompression = .always
            $0.limits.minCompressionBytes = 1
        }
        let members = (0..<1000).flatMap { Self.command(["m#"], $0, padding) }
        _ = cluster.call([["SADD", "k"] + members])
        cluster.run(for: .seconds(2))
        let saved = cluster.nodes.map { $0.node.store.savedBytes }
        #expect(!saved.contains(0))
        let before = cluster.bytesDelivered
        #expect(cluster.call([["SREM", "k", members[500]]]).reply == ":1\r\n")
        #expect(cluster.bytesDelivered - before < 5 << 10)
        Self.expectEqualReplicas(cluster)
    }

    @Test("a replica that lacks the base gets the complete record, and deltas after that")
    func missingBase() {
        let cluster = Self.cluster(["SADD", "k", "m#"])
        let proposer = cluster.nodes[1]
        let command = QueuedCommand(
            AtomicCommand("sadd", "missed"), for: .none,
            until: proposer.now.instant + .seconds(5))
        cluster.isolated = [0]
        proposer.change {
            $0.atomicCommands.proposer.propose(
                command, on: GrepvineKey("k"), $0.context, $0.replica)
        }
        proposer.node.endBatch()
        _ = cluster.exchange()
        cluster.isolated = []
        #expect(cluster.value(of: "k", at: 0) != cluster.value(of: "k", at: 1))
        cluster.recordConflict(on: "k")
        let first = cluster.call([["SADD", "k", "one"]])
        #expect(first.reply == ":1\r\n")
        #expect(first.frames[.deltaBatch] == 2 && first.frames[.acceptBatch] == 1)
        Self.expectEqualReplicas(cluster)
        let second = cluster.call([["SADD", "k", "two"]])
        #expect(second.frames[.deltaBatch] == 2 && second.frames[.acceptBatch] == nil)
    }

    private static let base = Record(
        key: GrepvineKey("k"),
        version: GrepvineVersion(clock: HybridTimestamp(rawValue: 5 << 16), origin: 1),
        value: Array(0..<200))

    private static func withView<Result>(_ record: Record, _ body: (RecordView) -> Result) -> Result
    {
        record.encoded().withUnsafeBytes { body(RecordView(start: $0.baseAddress!)) }
    }

    /// Returns the item of a `deltaBatch` that turns `base` into `record`.
    private static func item(_ record: Record) -> [UInt8]? {
        let base = base
        let delta = ValueDelta(
            record.value.span.bytes, against: base.value.span.bytes, version: base.version,
            overhead: base.key.bytes.count)
        // The ID and the default terms precede the payload.
        return record.encoded().withUnsafeBytes { delta?.payload(replacing: $0, baseKey: base.key) }
            .map { [UInt8](repeating: 0, count: 9) + $0 }
    }

    private static func rebuilt(_ item: [UInt8], from base: Record) -> [UInt8]? {
        item.withUnsafeBytes { bytes in
            var reader = BatchFrameReader(bytes)
            var record = ByteWriter()
            guard let item = DeltaItem(from: &reader) else { return nil }
            let isValid = withView(base) {
                item.isBased(on: $0) && item.rebuild(from: $0, into: &record)
            }
            return isValid ? record.bytes : nil
        }
    }

    @Test("a delta is applied only to the version and the bytes that it was computed from")
    func wrongBase() throws {
        var record = Self.base
        var newer = Self.base
        var damaged = Self.base
        record.value.insert(7, at: 90)
        newer.version = GrepvineVersion(clock: newer.version.clock, origin: 2)
        damaged.value[9] = 0
        let item = try #require(Self.item(record))
        #expect(Self.rebuilt(item, from: Self.base) == record.encoded())
        #expect(Self.rebuilt(item, from: newer) == nil)
        #expect(Self.rebuilt(item, from: damaged) == nil)
    }

    @Test("a truncated or corrupt item never yields the record")
    func malformed() throws {
        var record = Self.base
        record.value.insert(7, at: 90)
        let item = try #require(Self.item(record))
        for end in item.indices {
            #expect(Self.rebuilt(Array(item[..<end]), from: Self.base) == nil)
        }
        // The caller looks up the base's key, and the ID and the terms are not part of the record.
        for index in 12..<item.count {
            var corrupt = item
            corrupt[index] ^= 0x81
            #expect(Self.rebuilt(corrupt, from: Self.base) != record.encoded(), "byte \(index)")
        }
    }
}
