package import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Counts the hits of a search in the groups of a `GrepGrouping` (docs/design/grep.md).
struct HitCounter {
    var table: CountTable
    /// Whether the groups are JSON values, for which the counter reads the documents.
    let readsValues: Bool
    /// Whether the groups are matches, for which the counter reads the lines of the hits.
    let readsLines: Bool
    private var extractor: JSONExtractor?
    /// The length of the query's prefix, if the groups are prefixes.
    private var prefixLength = 0
    /// The milliseconds of an interval, if the groups are intervals.
    private var interval: Int64?
    private let isTotal: Bool
    private let countsMatches: Bool
    private let decodesValues: Bool

    init(_ query: GrepQuery, seed: UInt64) throws(PatternError) {
        table = CountTable(seed: seed)
        switch query.grouping {
        case .jsonPath(let path):
            extractor = try JSONExtractor(path, isRaw: query.target == .rawValues)
        case .prefix: prefixLength = query.keyPrefix.count
        case .interval(let length): interval = max(1, length.wholeMilliseconds)
        case .total, .match, nil: break
        }
        readsValues = extractor != nil
        readsLines = query.grouping == .match
        isTotal = query.grouping == .total
        countsMatches = query.output == .matchCounts
        decodesValues = query.target == .values
    }

    /// Whether the JSON path may take long even for a small document.
    var hasCostlyPath: Bool { extractor?.hasFastPath == false }

    /// Counts a matching document. `value` is needed only if `readsValues`, and not for a
    /// collection, whose elements are counted as they are selected.
    ///
    /// - Parameter isPlain: Whether the value is known to have no encoding.
    @inline(__always)
    mutating func add(
        _ record: RecordView, value: UnsafeRawBufferPointer?, isPlain: Bool = false,
        at time: RecordTime?, count: Int
    ) {
        if readsValues {
            guard let value else { return }
            tally(extractor?.forEachValue(inString: value, isPlain: isPlain) { table.add($0, 1) })
        } else if isTotal {
            table.addToOnlyGroup(count)
        } else if let interval {
            let start = (time?.wall ?? record.clock.wall).milliseconds / interval * interval
            withUnsafeBytes(of: start.bigEndian) { table.add($0, count) }
        } else {
            let key = record.key
            let end = KeyFolder.end(in: key, from: prefixLength)
            table.add(UnsafeRawBufferPointer(rebasing: key[..<end]), count)
        }
    }

    /// Counts a matching string that has just been read.
    mutating func add(_ record: RecordView, _ value: SerializedValue) {
        guard readsValues else { return add(record, value: nil, at: nil, count: 1) }
        tally(extractor?.forEachValue(in: value) { table.add($0, 1) })
    }

    @inline(__always)
    private mutating func tally(_ outcome: JSONExtractor.Outcome?) {
        if outcome != .found { table[outcome == .untested ? .untested : .ungrouped] += 1 }
    }

    /// Counts the matches that the matcher has just found in a value of one line.
    mutating func addMatches(inLine value: UnsafeRawBufferPointer, _ matcher: inout LineMatcher) {
        matcher.forEachMatch(in: value) { table.add($0, 1) }
    }

    /// Counts the last of `hits`, which is that of `record`, and removes it.
    mutating func takeLast(
        of hits: inout HitList, _ record: RecordView, value: UnsafeRawBufferPointer?
    ) {
        if hits.truncateLast(to: HitList.maxHitBytes) { table[.dropped] += 1 }
        let totals = hits.entries[hits.count - 1].totals
        if decodesValues, totals.encodings.isUnreadable { table[.unreadable] += 1 }
        // A count has no tally for unknown formats, which it meets only under a negation.
        let isSpared = decodesValues && totals.encodings.contains(.unrecognized)
        if isSpared || totals.encodings.contains(.untested) { table[.untested] += 1 }
        if totals.encodings.contains(.untimed) { table[.untimed] += 1 }
        if totals.encodings.contains(.doubtfulTime) { table[.doubtfulTime] += 1 }
        if readsLines {
            hits.forEachLine(ofHit: hits.count - 1) { line in
                for match in line.matches where !match.isEmpty {
                    table.add(UnsafeRawBufferPointer(rebasing: line.text[match]), 1)
                }
            }
        } else if totals.matchingLines > 0 {
            let count = countsMatches ? totals.matches : totals.matchingLines
            add(record, value: value, at: totals.recordTime, count: count)
        }
        hits.removeLast()
    }

    /// Counts the JSON values in a hash or in a selected element, which may have no document.
    mutating func add(document: DocumentText?) {
        guard let document else { return tally(.missing) }
        let outcome = document.json.withUnsafeBytes {
            extractor?.forEachValue(in: $0, document.kind) { table.add($0, 1) }
        }
        tally(outcome)
    }
}

extension GrepQuery {
    /// Asks for just the hits that the grouping needs. The limit applies to the final groups.
    package mutating func prepareForCounting() {
        switch grouping {
        case nil: return
        case .match:
            output = .lines
            options.decodesMatches = true
        case .jsonPath: output = .lineCounts
        case .total, .prefix, .interval: if output == .lines { output = .lineCounts }
        }
        limit = nil
        contextBefore = 0
        contextAfter = 0
        if binary == .report { binary = .splitAtNUL }
    }
}

extension HitList {
    package func forEachLine(ofHit index: Int, _ body: (HitLineReader.Line) -> Void) {
        bytes.withUnsafeBytes {
            var reader = HitLineReader(entries[index].lines(in: $0))
            while let line = reader.next() { body(line) }
        }
    }
}
