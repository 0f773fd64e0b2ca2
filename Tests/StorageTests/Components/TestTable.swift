import GrepvineDistCore

@testable import GrepvineStorage

/// A `RecordTable` without a store, so that no component works unless a test calls it.
final class TestTable {
    var table: RecordTable

    init(memoryLimit: Int? = nil) {
        table = RecordTable(
            configuration: StoreConfiguration(
                segmentSize: 64 << 10, firstSegmentSize: 64 << 10, memoryLimit: memoryLimit, seed: 1
            ))
    }

    /// Appends records that are newer than the stored ones.
    func write(_ records: [Record]) {
        for record in records {
            let hash = table.hash(of: record.key)
            record.withSource { source in
                let slot = table.slot(of: source.key, hash)
                let stored = slot.map { table.record(in: $0) }
                let address = table.allocate(source.size)!
                table.write(
                    source, hash, at: address, replacing: stored, isCopy: false, hasEvicted: false)
                guard let slot, let stored else { return table.insert(hash, at: address) }
                table.supersede(stored, in: slot, by: address)
            }
        }
    }

    func record(_ key: GrepvineKey) -> Record? { table.find(key)?.record }

    var liveBytes: Int { table.liveBytes }
    var deadBytes: Int { table.segments.totals.deadBytes }
    var copiedBytes: Int { Int(table.copiedBytes) }
}
