import GrepvineDistCore

/// A set of Unicode scalar values, stored as ascending ranges that are neither overlapping nor
/// adjacent.
struct ScalarSet: Hashable, Sendable {
    private(set) var ranges: [ClosedRange<UInt32>]

    static let none = ScalarSet([])
    /// All scalar values, which excludes the surrogates.
    static let all = ScalarSet([0...0xd7ff, 0xe000...0x10ffff])
    static let lineFeed = ScalarSet([10...10])
    static let carriageReturn = ScalarSet([13...13])

    /// Creates the union of ranges given in any order.
    init(_ unordered: [ClosedRange<UInt32>]) {
        ranges = []
        for range in unordered.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = ranges.last, range.lowerBound <= last.upperBound &+ 1 {
                ranges[ranges.count - 1] =
                    last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                ranges.append(range)
            }
        }
    }

    init(_ scalar: UInt32) { ranges = [scalar...scalar] }

    /// Creates a set from ranges that are already ascending and neither overlapping nor adjacent.
    private init(ascending ranges: [ClosedRange<UInt32>]) { self.ranges = ranges }

    /// Hashes one checksum of all ranges. Hashing each range separately would dominate the cost of
    /// a large set.
    func hash(into hasher: inout Hasher) {
        var sum: UInt64 = 0
        for range in ranges {
            let bounds = UInt64(range.lowerBound) << 32 | UInt64(range.upperBound)
            sum &+= (bounds ^ bounds >> 29) &* 0x9e37_79b9_7f4a_7c15
        }
        hasher.combine(sum)
    }

    var isEmpty: Bool { ranges.isEmpty }

    var count: Int { ranges.reduce(0) { $0 + $1.count } }

    func contains(_ scalar: UInt32) -> Bool {
        let index = firstRange(endingAtOrAfter: scalar)
        return index < ranges.count && ranges[index].lowerBound <= scalar
    }

    /// Returns whether the set contains none, some or all of `span`.
    func coverage(of span: ClosedRange<UInt32>) -> Coverage {
        let index = firstRange(endingAtOrAfter: span.lowerBound)
        guard index < ranges.count, ranges[index].lowerBound <= span.upperBound else {
            return .none
        }
        let coversAll =
            ranges[index].lowerBound <= span.lowerBound
            && ranges[index].upperBound >= span.upperBound
        return coversAll ? .all : .some
    }

    /// Returns the ranges that overlap `span`.
    func ranges(touching span: ClosedRange<UInt32>) -> ArraySlice<ClosedRange<UInt32>> {
        let first = firstRange(endingAtOrAfter: span.lowerBound)
        var end = first
        while end < ranges.count, ranges[end].lowerBound <= span.upperBound { end += 1 }
        return ranges[first..<end]
    }

    enum Coverage { case none, some, all }

    private func firstRange(endingAtOrAfter scalar: UInt32) -> Int {
        ranges.indices.partitionPoint { ranges[$0].upperBound < scalar }
    }

    func union(_ other: ScalarSet) -> ScalarSet { ScalarSet(ranges + other.ranges) }

    /// The complement of the set.
    var inverted: ScalarSet {
        var gaps: [ClosedRange<UInt32>] = []
        gaps.reserveCapacity(ranges.count + 2)
        var next: UInt32 = 0
        func close(before bound: UInt32) {
            guard bound > next else { return }
            let gap = next...(bound - 1)
            if gap.overlaps(0xd800...0xdfff) {
                gaps += Self.withoutSurrogates(gap)
            } else {
                gaps.append(gap)
            }
        }
        for range in ranges {
            close(before: range.lowerBound)
            next = range.upperBound + 1
        }
        close(before: 0x11_0000)
        return ScalarSet(ascending: gaps)
    }

    func intersection(_ other: ScalarSet) -> ScalarSet {
        if ranges.count > 8 * other.ranges.count { return other.intersection(self) }
        if other.ranges.count > 8 * ranges.count { return clipped(by: other) }
        var shared: [ClosedRange<UInt32>] = []
        var left = 0
        var right = 0
        while left < ranges.count, right < other.ranges.count {
            let low = max(ranges[left].lowerBound, other.ranges[right].lowerBound)
            let high = min(ranges[left].upperBound, other.ranges[right].upperBound)
            if low <= high { shared.append(low...high) }
            if ranges[left].upperBound < other.ranges[right].upperBound {
                left += 1
            } else {
                right += 1
            }
        }
        return ScalarSet(ascending: shared)
    }

    /// Intersects with a set that has many more ranges, using binary search instead of a linear
    /// merge.
    private func clipped(by other: ScalarSet) -> ScalarSet {
        ScalarSet(
            ascending: ranges.flatMap { range in
                other.ranges(touching: range).map { $0.clamped(to: range) }
            })
    }

    func subtracting(_ other: ScalarSet) -> ScalarSet { intersection(other.inverted) }

    static func withoutSurrogates(_ range: ClosedRange<UInt32>) -> [ClosedRange<UInt32>] {
        var parts: [ClosedRange<UInt32>] = []
        if range.lowerBound < 0xd800 {
            parts.append(range.lowerBound...min(range.upperBound, 0xd7ff))
        }
        if range.upperBound > 0xdfff {
            parts.append(max(range.lowerBound, 0xe000)...range.upperBound)
        }
        return parts
    }
}
