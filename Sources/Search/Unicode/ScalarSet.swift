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
                ranges[ranges.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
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
        return span.clamped(to: ranges[index]) == span ? .all : .some
    }

    /// Returns the ranges that overlap `span`.
    func ranges(touching span: ClosedRange<UInt32>) -> ArraySlice<ClosedRange<UInt32>> {
        let first = firstRange(endingAtOrAfter: span.lowerBound)
        return ranges[first...].prefix { $0.lowerBound <= span.upperBound }
    }

    enum Coverage { case none, some, all }

    private func firstRange(endingAtOrAfter scalar: UInt32) -> Int {
        ranges.indices.partitionPoint { ranges[$0].upperBound < scalar }
    }

    func union(_ other: ScalarSet) -> ScalarSet { ScalarSet(ranges + other.ranges) }

    var inverted: ScalarSet {
        var gaps: [ClosedRange<UInt32>] = []
        gaps.reserveCapacity(ranges.count + 2)
        var next: UInt32 = 0
        for range in ranges {
            if next < range.lowerBound { gaps.append(next...range.lowerBound - 1) }
            next = range.upperBound + 1
        }
        if next <= 0x10_ffff { gaps.append(next...0x10_ffff) }
        return ScalarSet(ascending: gaps).intersection(.all)
    }

    func intersection(_ other: ScalarSet) -> ScalarSet {
        // Each range of the smaller set costs one binary search in the larger.
        if ranges.count > other.ranges.count { return other.intersection(self) }
        var shared: [ClosedRange<UInt32>] = []
        for range in ranges {
            for overlap in other.ranges(touching: range) {
                shared.append(overlap.clamped(to: range))
            }
        }
        return ScalarSet(ascending: shared)
    }

    func subtracting(_ other: ScalarSet) -> ScalarSet { intersection(other.inverted) }
}
