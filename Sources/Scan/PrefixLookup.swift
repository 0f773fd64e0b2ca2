import GrepvineDistCore
import GrepvineSearch
package import GrepvineStorage

/// Finds the records whose keys have given prefixes, by binary search in each segment's document
/// table and a walk over the record headers that no table covers (docs/design/grep.md).
///
/// A lookup runs on the node's thread. It gives up instead of reading from disk or exceeding its
/// budget, and the caller then scans the key index.
package struct PrefixLookup {
    /// The number of records whose keys were read, also by a lookup that gave up.
    package private(set) var visited = 0

    private let prefixes: KeyPrefixes
    /// The work that is left, in units of one record header read in log order.
    private var budget: Int
    private var found: [[RecordView]] = []

    /// The cost of a record that is read out of log order, or is added to the result.
    private static let randomAccessCost = 4
    /// The number of headers read between checks of the budget.
    private static let headersPerStep = 256

    /// The entries of one document table that have one of the prefixes.
    private struct TableRange {
        let segment: SegmentSnapshot
        let table: TrigramIndexView
        let positions: Range<Int>
    }

    package init(_ prefixes: KeyPrefixes, budget: Int) {
        self.prefixes = prefixes
        self.budget = budget
    }

    /// Returns the newest record of each key with a prefix, indexed by partition number, or nil if
    /// the lookup gave up. Tombstones may be left out. The records are valid until the store's next
    /// mutation.
    package mutating func run(in store: borrowing RecordStore) -> [[RecordView]]? {
        guard !store.hasColdValues, spend(store.segmentCount * Self.randomAccessCost) else {
            return nil
        }
        var ranges: [TableRange] = []
        var unindexed: [(segment: SegmentSnapshot, start: Int)] = []
        let elements = prefixes.elements
        // The first segments are the smallest, and a wide prefix is recognised in a large one.
        for segment in store.snapshot().reversed() {
            guard !segment.isCold, spend(segment.index?.filePages ?? 0) else { return nil }
            let table = segment.index.flatMap { $0.isResident ? TrigramIndexView($0) : nil }
            unindexed.append((segment, table?.segmentBytes ?? 0))
            guard let table else { continue }
            for prefix in elements {
                guard let positions = search(prefix, in: table, of: segment) else { return nil }
                ranges.append(TableRange(segment: segment, table: table, positions: positions))
            }
        }
        found = Array(repeating: [], count: Partition.count)
        guard walk(unindexed) else { return nil }
        for range in ranges { add(range) }
        return found
    }

    /// Deducts work from the budget. Returns false if nothing is left.
    private mutating func spend(_ cost: Int) -> Bool {
        budget -= cost
        return budget > 0
    }

    /// Returns the positions of the keys with a prefix; nil if the budget does not cover them.
    private mutating func search(
        _ prefix: [UInt8], in table: TrigramIndexView, of segment: SegmentSnapshot
    ) -> Range<Int>? {
        var probes = 0
        let start = table.partitionPoint(in: segment) { key in
            probes += 1
            return key.lexicographicallyPrecedes(prefix)
        }
        let end = table.partitionPoint(in: segment) { key in
            probes += 1
            return key.lexicographicallyPrecedes(prefix) || key.starts(with: prefix)
        }
        visited += probes
        let positions = start..<max(start, end)
        return spend((probes + positions.count) * Self.randomAccessCost) ? positions : nil
    }

    private mutating func add(_ range: TableRange) {
        visited += range.positions.count
        for position in range.positions {
            guard let offset = range.table.document(position), !range.segment.isDead(at: offset)
            else { continue }
            let record = range.segment.record(at: offset)
            found[Int(record.partition.number)].append(record)
        }
    }

    /// Reads the headers that no table covers. Their number is unknown, so the walk gives up as
    /// soon as its cost per byte predicts that the budget will not suffice.
    private mutating func walk(_ unindexed: [(segment: SegmentSnapshot, start: Int)]) -> Bool {
        let total = unindexed.reduce(0) { $0 + $1.segment.tail - $1.start }
        let prefixes = prefixes
        var cost = 0
        var bytes = 0
        for (segment, start) in unindexed {
            var offset = start
            while offset < segment.tail {
                let before = offset
                let headers = segment.walk(
                    from: &offset, count: Self.headersPerStep, selecting: prefixes
                ) { record in
                    found[Int(record.partition.number)].append(record)
                    cost += Self.randomAccessCost
                }
                visited += headers
                cost += headers
                bytes += offset - before
                // The allowance keeps a few small records at the start from ending the walk.
                let allowance = min(Self.headersPerStep, budget)
                guard (cost - allowance) * total <= (budget - allowance) * bytes else {
                    return false
                }
            }
        }
        return true
    }
}
