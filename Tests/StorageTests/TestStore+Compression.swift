import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

extension TestStore {
    static func compressing(
        _ mode: CompressionMode = .always, limit: Int? = nil, log: InMemorySegmentLog? = nil
    ) -> TestStore {
        var configuration = StoreConfiguration(
            segmentSize: 64 << 10, firstSegmentSize: 64 << 10, memoryLimit: limit,
            spills: log != nil, seed: 1)
        configuration.compression = mode
        configuration.minCompressionBytes = 1
        let test = TestStore()
        test.store = RecordStore(configuration: configuration)
        if let log { test.store.persist(with: log) }
        return test
    }

    var compression: CompressionStatistics { statistics.compression }
    var dictionaryFiles: [UInt64] { store.table.dictionaries.files }

    func dictionaryID(of key: GrepvineKey) -> UInt32? {
        guard let record = store.find(key), record.isCompressed else { return nil }
        return record.dictionaryID
    }

    func write(_ records: some Sequence<Record>) {
        var rejected = 0
        for record in records {
            if merge(record) != .accepted { rejected += 1 }
            persist()
        }
        #expect(rejected == 0)
    }

    /// Does the work of the timer and the worker until nothing is left.
    func compressAll() {
        for _ in 0..<8 { store.tickCompression() }
        for _ in 0..<1000 {
            guard let job = store.nextCompressionJob() else {
                store.tickCompression()
                return persist()
            }
            store.apply(job.run())
        }
        Issue.record("compression does not end")
    }

    /// Checks that the store has exactly these records, and that its counters agree with them.
    func expectContents(_ records: [Record], sourceLocation: SourceLocation = #_sourceLocation) {
        let wrong: [GrepvineKey] = records.filter { record($0.key) != $0 }.map(\.key)
        #expect(wrong.isEmpty, sourceLocation: sourceLocation)
        let isSnapshotEqual = snapshot().records.byKey == records.byKey
        #expect(isSnapshotEqual, sourceLocation: sourceLocation)
        var values = 0
        var saved = 0
        for record in records {
            guard let stored = store.find(record.key), stored.isCompressed else { continue }
            values += 1
            saved += record.encodedSize - stored.size
        }
        #expect(compression.values == values, sourceLocation: sourceLocation)
        #expect(compression.savedBytes == saved, sourceLocation: sourceLocation)
        let outcome = store.scrub(Record.documentPartition)
        #expect(outcome == ScrubOutcome(records: records.count), sourceLocation: sourceLocation)
    }

    private func persist() {
        if let log = store.segmentLog as? InMemorySegmentLog { log.write(&store) }
    }
}

extension Record {
    static let documentPartition = Partition(of: GrepvineKey("{doc}"))

    /// Returns values of about 1,000 bytes that shrink only with a dictionary for their topic.
    static func documents(_ numbers: Range<Int>, topic: UInt64 = 1, clock: UInt64 = 1) -> [Record] {
        var generator = SeededGenerator(testSeed: topic)
        let text = (0..<980).map { _ in UInt8.random(in: 97...122, using: &generator) }
        return numbers.map { number in
            Record(
                key: GrepvineKey("{doc}\(number)"), version: .at(clock),
                value: Array("\(number) at \(clock) ".utf8) + text)
        }
    }

    /// This record with random bytes after its value.
    func addingNoise(_ count: Int, _ generator: inout SeededGenerator) -> Record {
        var copy = self
        for _ in 0..<count / 8 {
            let word: UInt64 = generator.next()
            Swift.withUnsafeBytes(of: word) { copy.value.append(contentsOf: $0) }
        }
        return copy
    }
}
