import GrepvineDistCore
import GrepvineSearch

@testable import GrepvineScan
@testable import GrepvineStorage

/// A record store with trigram indexing and search, all run on the calling thread.
final class SearchFixture {
    var store: RecordStore
    /// The expected contents of the store.
    private(set) var documents: [GrepvineKey: (value: [UInt8], version: GrepvineVersion)] = [:]
    private var clock: UInt64 = 1
    /// Index tasks that were scheduled and have not run yet.
    private var tasks: [TrigramIndexTask] = []
    private let blockSize: Int
    private(set) var attached = 0

    init(
        segmentSize: Int = 1 << 14, blockSize: Int = 512, seed: UInt64 = 1, compresses: Bool = false
    ) {
        var configuration = StoreConfiguration(
            segmentSize: segmentSize, firstSegmentSize: 4096, seed: seed)
        if compresses {
            configuration.compression = .always
            configuration.minCompressionBytes = 1
        }
        store = RecordStore(configuration: configuration)
        self.blockSize = blockSize
    }

    func set(_ key: GrepvineKey, _ value: [UInt8]) {
        let version = merge(key, .value, value)
        documents[key] = (value, version)
    }

    /// Stores a value as an earlier client did, if the stamp is not 0.
    func set(_ key: GrepvineKey, _ value: [UInt8], stamp: UInt64) {
        clock += 1
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 1)
        let record = Record(key: key, version: version, value: value, stamp: stamp)
        precondition(store.merge(batch: [record]) == .accepted)
        documents[key] = (value, version)
    }

    func delete(_ key: GrepvineKey) {
        _ = merge(key, .tombstone, [])
        documents[key] = nil
    }

    private func merge(_ key: GrepvineKey, _ kind: RecordKind, _ value: [UInt8]) -> GrepvineVersion
    {
        clock += 1
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 1)
        let outcome = key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let hash = store.hash(of: key, partition: Slot(of: key.bytes).partition)
                return store.merge(
                    key: key, hash: hash, version: version, kind: kind, value: value)
            }
        }
        precondition(outcome == .accepted)
        return version
    }

    /// Advances indexing by ten ticks and schedules at most one segment.
    func scheduleIndexing() {
        for _ in 0..<10 { store.tickIndexing() }
        if let order = store.nextToIndex() {
            tasks.append(TrigramIndexTask(order: order, blockSize: blockSize))
        }
    }

    /// Runs the oldest scheduled index task and attaches its index to the store.
    func finishOne() {
        guard !tasks.isEmpty else { return }
        let report = tasks.removeFirst().run()
        if let index = report.index, store.attach(index, to: report.order) { attached += 1 }
    }

    /// Runs compression jobs until every record has been examined.
    func compressAll() {
        for _ in 0..<24 {
            store.tickCompression()
            while let job = store.nextCompressionJob() { store.apply(job.run()) }
        }
    }

    /// Indexes every eligible segment.
    func indexAll() {
        for _ in 0..<11 { store.tickIndexing() }
        while let order = store.nextToIndex() {
            tasks.append(TrigramIndexTask(order: order, blockSize: blockSize))
            finishOne()
        }
    }

    /// Also indexes the segments that are too small to be eligible.
    func indexEverySegment(blockSize: Int) {
        for segment in store.snapshot() {
            let number = store.table.segments.states.firstIndex { $0.serial == segment.serial } ?? 0
            let job = SegmentIndexingJob(
                snapshot: segment, maxBytes: nil, number: number, serial: segment.serial)
            let report = TrigramIndexTask(order: job, blockSize: blockSize).run()
            if let index = report.index { _ = store.attach(index, to: job) }
        }
    }

    /// Returns a snapshot of the segments to search, with or without their indexes.
    func snapshot(withIndex: Bool) -> [SegmentSnapshot] {
        withIndex ? store.snapshot() : store.snapshot().map(\.withoutIndex)
    }

    static func run(
        _ query: GrepQuery, _ snapshot: [SegmentSnapshot],
        partitions: PartitionSet = PartitionSet(Partition.all), after: GrepvineKey? = nil
    ) throws -> (hits: [GrepHit], work: SearchStats) {
        let (hits, last) = try report(query, snapshot, partitions: partitions, after: after)
        return (hits, last.work)
    }

    /// Runs a search to completion and returns all hits and the last report.
    static func report(
        _ query: GrepQuery, _ snapshot: [SegmentSnapshot],
        partitions: PartitionSet = PartitionSet(Partition.all), after: GrepvineKey? = nil
    ) throws -> (hits: [GrepHit], last: SearchResultBatch) {
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: partitions,
                after: after.map { GrepPosition(key: $0) },
                time: GrepvineTime(milliseconds: 1), snapshot: snapshot, timeout: .seconds(60),
                maxBytes: query.maxBytes))
        var hits: [GrepHit] = []
        while true {
            let report = search.report(shouldStop: { false }, shouldYield: { false })
            hits += report.hits
            if report.state.isFinal { return (hits, report) }
        }
    }

    /// Returns the reference result, computed by matching each document in turn.
    func expected(
        _ query: GrepQuery, partitions: PartitionSet = PartitionSet(Partition.all),
        after: GrepvineKey? = nil
    ) throws -> [GrepHit] {
        var matcher = try LineMatcher(query)
        var hits = HitList()
        for key in documents.keys.sorted() {
            guard partitions.contains(Partition(of: key)), after.map({ $0 < key }) ?? true,
                key.bytes.starts(with: query.keyPrefix), let document = documents[key]
            else { continue }
            key.bytes.withUnsafeBytes { key in
                _ = document.value.withUnsafeBytes {
                    matcher.search(
                        value: $0, key: key, version: document.version, after: nil, into: &hits)
                }
            }
        }
        return Array(hits)
    }
}
