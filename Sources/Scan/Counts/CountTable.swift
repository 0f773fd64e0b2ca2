package import GrepvineDistCore

/// The exact count of each distinct value, within the limits of `GrepGrouping`. The values share
/// one buffer, so counting a known value does not allocate.
///
/// Between nodes a group has a name: `valueTag` and its value, or the byte of a `Tally`. The
/// tallies sort first, so that no partial sum arrives before the news that it is partial.
package struct CountTable {
    /// The things that are counted apart from the groups.
    package enum Tally: UInt8 {
        case unreadable
        case ungrouped
        /// Hits for whose value the table had no room.
        case dropped
        case untested
        case untimed
        case doubtfulTime
    }

    private var entries: [(start: UInt32, length: UInt32, count: Int)] = []
    /// The name of each entry, whose `start` and `length` leave out the tag.
    private var values: [UInt8] = []
    /// A hash table with linear probing, at most half full: an entry's number plus one, or 0.
    private var slots: [UInt32] = []
    /// The entry that was counted last, which is often the next one too.
    private var last = 0
    private let seed: UInt64
    private var tallies = InlineArray<6, Int>(repeating: 0)

    private static let valueTag = UInt8.max

    /// Users choose the values, so the hash needs a seed that they do not know.
    package init(seed: UInt64) { self.seed = seed }

    mutating func removeAll() {
        let isSmall = memory < 4096
        entries.removeAll(keepingCapacity: isSmall)
        values.removeAll(keepingCapacity: isSmall)
        slots.removeAll(keepingCapacity: isSmall)
        tallies = InlineArray(repeating: 0)
    }

    /// The approximate size of the table, in bytes.
    package var memory: Int { values.count + 24 * entries.count + 4 * slots.count }

    package subscript(tally: Tally) -> Int {
        get { tallies[Int(tally.rawValue)] }
        set { tallies[Int(tally.rawValue)] = newValue }
    }

    mutating func add(_ value: UnsafeRawBufferPointer, _ count: Int) {
        if entries.isEmpty || !isValue(value, of: last) {
            guard let entry = entry(for: value) else {
                self[.dropped] &+= count
                return
            }
            last = entry
        }
        entries[last].count &+= count
    }

    /// Adds to the empty value, in a table that has no other.
    @inline(__always)
    mutating func addToOnlyGroup(_ count: Int) {
        if entries.isEmpty { return add(UnsafeRawBufferPointer(start: nil, count: 0), count) }
        entries[0].count &+= count
    }

    /// Adds to the group with a name that another node has sent.
    package mutating func add(name: UnsafeRawBufferPointer, _ count: Int) {
        if name.first == Self.valueTag {
            return add(UnsafeRawBufferPointer(rebasing: name[1...]), count)
        }
        self[name.first.flatMap(Tally.init) ?? .dropped] &+= count
    }

    /// Returns one hit for each group, with its name as the key, in key order.
    func hits() -> HitList {
        var hits = HitList()
        forEachName(isSorted: true) { hits.append(key: $0, version: .zero, matchingLines: $1) }
        return hits
    }

    func forEachName(isSorted: Bool, _ body: (UnsafeRawBufferPointer, _ count: Int) -> Void) {
        for tally in tallies.indices where tallies[tally] > 0 {
            withUnsafeBytes(of: UInt8(tally)) { body($0, tallies[tally]) }
        }
        let order = isSorted ? sorted(byCount: false) : nil
        values.withUnsafeBytes { names in
            for index in entries.indices {
                let entry = order?[index] ?? index
                let name = range(of: entry).lowerBound - 1..<range(of: entry).upperBound
                body(UnsafeRawBufferPointer(rebasing: names[name]), entries[entry].count)
            }
        }
    }

    /// Completes the summary of a query with the counts.
    package func summarize(_ query: GrepQuery, in summary: inout GrepSummary) {
        let isByTime = if case .interval = query.grouping { true } else { false }
        let limit = query.grouping == .total ? 1 : query.limit ?? .max
        summary.counts = sorted(byCount: !isByTime).prefix(limit).map {
            var value = Array(value(of: $0))
            if isByTime {
                let start = value.suffix(6).reduce(0) { $0 << 8 | Int64($1) }
                value = Array(GrepvineTime(milliseconds: start).rfc3339.utf8)
            }
            return GrepCount(value, count: entries[$0].count)
        }
        if query.grouping == .total, entries.isEmpty { summary.counts = [GrepCount([], count: 0)] }
        summary.limitReached = entries.count > limit
        summary.unreadableValues = self[.unreadable]
        summary.ungrouped = self[.ungrouped]
        summary.untestedValues = self[.untested]
        summary.untimedValues = self[.untimed]
        summary.doubtfulTimes = self[.doubtfulTime]
        if self[.dropped] > 0 { summary.reasons.insert(.groups) }
    }

    private func sorted(byCount: Bool) -> [Int] {
        values.withUnsafeBufferPointer { values in
            entries.indices.sorted { left, right in
                byCount && entries[left].count != entries[right].count
                    ? entries[left].count > entries[right].count
                    : values[range(of: left)].lexicographicallyPrecedes(values[range(of: right)])
            }
        }
    }

    private func range(of entry: Int) -> Range<Int> {
        Int(entries[entry].start)..<Int(entries[entry].start + entries[entry].length)
    }

    private func value(of entry: Int) -> ArraySlice<UInt8> { values[range(of: entry)] }

    @inline(__always)
    private func isValue(_ value: UnsafeRawBufferPointer, of entry: Int) -> Bool {
        let range = range(of: entry)
        return range.count == value.count
            && value.indices.allSatisfy { value[$0] == values[range.lowerBound + $0] }
    }

    /// Finds or creates the entry of a value. Returns nil if that would exceed a limit.
    private mutating func entry(for value: UnsafeRawBufferPointer) -> Int? {
        if 2 * entries.count >= slots.count { grow() }
        let slot = slot(for: value)
        if slots[slot] == 0 {
            guard entries.count < GrepGrouping.maxGroups,
                value.count <= GrepGrouping.maxValueLength,
                values.count - entries.count + value.count <= GrepGrouping.maxBytes
            else { return nil }
            values.append(Self.valueTag)
            entries.append((UInt32(values.count), UInt32(value.count), 0))
            values.append(raw: value)
            slots[slot] = UInt32(entries.count)
        }
        return Int(slots[slot]) - 1
    }

    private func slot(for value: UnsafeRawBufferPointer) -> Int {
        var slot =
            Int(truncatingIfNeeded: FastHash.hash(value.bytes, secret: seed)) & (slots.count - 1)
        while slots[slot] != 0, !isValue(value, of: Int(slots[slot]) - 1) {
            slot = (slot + 1) & (slots.count - 1)
        }
        return slot
    }

    private mutating func grow() {
        let count = max(16, 2 * slots.count)
        slots.removeAll(keepingCapacity: true)
        slots.append(contentsOf: repeatElement(0, count: count))
        for entry in entries.indices {
            let free = value(of: entry).withUnsafeBytes { slot(for: $0) }
            slots[free] = UInt32(entry + 1)
        }
    }
}
