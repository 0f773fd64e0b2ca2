import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

/// A reference model of a store: a dictionary with the highest version of each key.
private struct Model {
    var records: [GrepvineKey: Record] = [:]

    mutating func merge(_ record: Record) -> MergeOutcome {
        if let stored = records[record.key]?.version {
            if stored == record.version { return .identical }
            if stored > record.version { return .superseded(stored) }
        }
        records[record.key] = record
        return .accepted
    }

    /// Replaces an expired value by the equivalent tombstone. Readers cannot tell them apart.
    static func normalized(_ record: Record, _ now: GrepvineTime) -> Record {
        guard record.kind == .value, record.isExpired(at: now) else { return record }
        var tombstone = record
        tombstone.kind = .tombstone
        tombstone.value = []
        return tombstone
    }

    func normalized(_ now: GrepvineTime) -> [Record] {
        records.values.map { Self.normalized($0, now) }.byKey
    }

    func digest(of partition: Partition) -> PartitionDigest {
        var digest = PartitionDigest.empty
        for record in records.values where Partition(of: record.key) == partition {
            digest.add(key: record.key.bytes.span.bytes, version: record.version, secret: .zero)
        }
        return digest
    }
}

@Suite("Store against a dictionary model", .long)
struct StoreModelTests {
    @Test(
        "the store agrees with the model on random sequences of operations",
        arguments: 1...8 as ClosedRange<UInt64>)
    func random(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        // Odd seeds use a common hash tag, so that all keys share a partition. Every third seed
        // uses colliding hashes, so that pages overflow.
        let keys = (0..<400).map { GrepvineKey(seed % 2 == 1 ? "{tag}\($0)" : "key-\($0)") }
        let store = TestStore(
            seed: seed, hashMask: seed % 3 == 0 ? ~0xffff_ffff_fff0 : .max,
            compression: seed > 6 ? .always : .off)
        var job: CompressionJob?
        var model = Model()
        var now = GrepvineTime(milliseconds: 1000)
        var pinned: (snapshots: [SegmentSnapshot], records: [Record]) = ([], [])
        for step in 0..<3000 {
            now = now + .milliseconds(1)
            if step % 3 == 0 {
                if let job { store.store.apply(job.run()) }
                store.store.tickCompression()
                job = store.store.nextCompressionJob()
            }
            switch UInt64.random(in: 0..<100, using: &generator) {
            case 0..<80:
                let record = Self.record(keys, step, now, &generator)
                #expect(store.merge(record) == model.merge(record))
            case 80..<88:
                let key = keys.randomElement(using: &generator) ?? "none"
                let found = store.record(key).map { Model.normalized($0, now) }
                #expect(found == model.records[key].map { Model.normalized($0, now) })
            case 88..<92:
                guard let record = model.records.values.map(\.version).max() else { continue }
                let key = model.records.first { $0.value.version == record }?.key ?? "none"
                #expect(store.remove(key, ifVersion: record))
                model.records[key] = nil
            case 92..<95: store.store.compact(budget: 2000, now: now)
            case 95..<99: store.store.expire(budget: 50, now: now)
            default:
                #expect(pinned.snapshots.records.byKey == pinned.records)
                let snapshots = store.snapshot()
                pinned = (snapshots, snapshots.records.byKey)
                #expect(
                    pinned.records.map { Model.normalized($0, now) } == model.normalized(now))
            }
            if step % 1000 == 999 { Self.compare(store, model, now) }
        }
        store.store.expire(budget: .max, now: now)
        #expect(store.scanned().byKey == model.normalized(now))
        #expect(store.liveKeys == model.normalized(now).count { $0.kind == .value })
        #expect((store.compression.values > 0) == (seed > 6))
        store.store.removeAll()
        #expect(store.scanned().isEmpty && store.snapshot().isEmpty)
        #expect(store.statistics.liveBytes == 0 && store.statistics.deadBytes == 0)
    }

    private static func record(
        _ keys: [GrepvineKey], _ step: Int, _ now: GrepvineTime, _ generator: inout SeededGenerator
    ) -> Record {
        let key = keys.randomElement(using: &generator) ?? "none"
        // The clock is often below the stored one and sometimes equal. Each step has its own
        // origin, so that a version identifies one value.
        let clock = UInt64.random(in: 0..<UInt64(step / 4 + 2), using: &generator)
        let version = GrepvineVersion.at(clock, UInt64(step))
        switch UInt64.random(in: 0..<10, using: &generator) {
        case 0, 1: return .tombstone(key, version)
        case 2, 3:
            let expiry = now + .milliseconds(Int.random(in: 1..<1000, using: &generator))
            return Record(key: key, version: version, expiry: expiry, value: [1, 2, 3])
        case 4:
            // More than an eighth of a segment, sometimes more than a whole one.
            let length = Int.random(in: 900..<10000, using: &generator)
            return Record(
                key: key, version: version, value: Array(repeating: 7, count: length))
        default:
            let length = Int.random(in: 0..<80, using: &generator)
            return Record(
                key: key, version: version, contentType: .text,
                value: Array(repeating: UInt8(step % 256), count: length))
        }
    }

    private static func compare(
        _ store: TestStore, _ model: Model, _ now: GrepvineTime
    ) {
        let found = store.scanned()
        #expect(found.map { Model.normalized($0, now) }.byKey == model.normalized(now))
        let statistics = store.statistics
        #expect(statistics.liveKeys == found.count { $0.kind == .value })
        #expect(statistics.tombstones == found.count { $0.kind == .tombstone })
        #expect(
            statistics.expiringKeys == found.count { $0.kind == .value && $0.expiry != nil })
        let live = found.reduce(0) {
            $0
                + RecordLayout.size(
                    keyLength: $1.key.bytes.count, valueLength: $1.value.count,
                    expires: $1.expiry != nil)
        }
        #expect(statistics.originalBytes == live)
        let partitions = Set(model.records.keys.map(Partition.init(of:)))
        for partition in partitions {
            #expect(store.digest(of: partition) == model.digest(of: partition))
            let members = found.filter { Partition(of: $0.key) == partition }
            #expect(store.store.liveKeys(in: partition) == members.count { $0.kind == .value })
            #expect(
                store.store.table.counters[partition].tombstones
                    == members.count { $0.kind == .tombstone })
        }
    }
}
