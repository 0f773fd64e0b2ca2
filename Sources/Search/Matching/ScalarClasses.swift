import GrepvineDistCore

/// Partitions Unicode scalars into equivalence classes. Scalars in one class belong to the same
/// sets of an automaton and have the same `CharacterKind`.
struct ScalarClasses: Sendable {
    /// The class that belongs to no set, used for invalid UTF-8 and the end of the line.
    static let none = 0

    /// The first scalar of each interval, ascending from 0. `classes` holds each interval's class.
    private var bounds: [UInt32] = []
    private var classes: [UInt16] = []
    private(set) var ascii: [UInt16] = []
    /// For each class, the indexes of the automaton's sets that contain it.
    private(set) var members: [[Int]] = [[]]
    private var kinds: [CharacterKind] = [.nonWord]

    init(_ automaton: GlushkovNFA) {
        let word = automaton.hasWordAssertions ? UnicodeSets.word : .none
        var changes: Set<UInt32> = [0]
        for set in automaton.sets + [word] {
            for range in set.ranges { changes.formUnion([range.lowerBound, range.upperBound + 1]) }
        }
        bounds = changes.sorted()
        var setsOfBound: [[Int]] = Array(repeating: [], count: bounds.count)
        for (index, set) in automaton.sets.enumerated() {
            for bound in Self.indexes(of: set, in: bounds) { setsOfBound[bound].append(index) }
        }
        let words = Set(Self.indexes(of: word, in: bounds))
        var known: [[Int]: UInt16] = [:]
        for (bound, sets) in setsOfBound.enumerated() {
            let kind = words.contains(bound) ? CharacterKind.word : .nonWord
            let key = sets + [-1 - kind.rawValue]
            if known[key] == nil {
                known[key] = UInt16(members.count)
                members.append(sets)
                kinds.append(kind)
            }
            classes.append(known[key] ?? 0)
        }
        ascii = (0..<128).map { classes[boundIndex(of: $0)] }
    }

    private static func indexes(of set: ScalarSet, in bounds: [UInt32]) -> [Int] {
        set.ranges.flatMap { range in
            let first = bounds.indices.partitionPoint { bounds[$0] < range.lowerBound }
            return bounds[first...].prefix { $0 <= range.upperBound }.indices
        }
    }

    private func boundIndex(of scalar: UInt32) -> Int {
        bounds.indices.partitionPoint { bounds[$0] <= scalar } - 1
    }

    /// The class, kind and length of one decoded scalar, or of one byte of invalid UTF-8.
    struct ClassifiedScalar {
        var scalarClass: Int
        var kind: CharacterKind
        /// The length in bytes, or 0 at the start or end of the line.
        var length: Int
    }

    /// Decodes and classifies the scalar that starts at `index`, in a line that ends at `end`.
    @inline(__always)
    func classify(in bytes: UnsafeRawBufferPointer, at index: Int, end: Int) -> ClassifiedScalar {
        guard index < end else {
            return ClassifiedScalar(scalarClass: Self.none, kind: .lineEdge, length: 0)
        }
        let byte = unsafe bytes[index]
        if byte < 0x80 {
            let scalarClass = Int(ascii[Int(byte)])
            return ClassifiedScalar(scalarClass: scalarClass, kind: kinds[scalarClass], length: 1)
        }
        guard let (scalar, length) = unsafe UTF8Decoding.scalar(in: bytes, at: index, end: end)
        else { return ClassifiedScalar(scalarClass: Self.none, kind: .invalid, length: 1) }
        let scalarClass = Int(classes[boundIndex(of: scalar)])
        return ClassifiedScalar(scalarClass: scalarClass, kind: kinds[scalarClass], length: length)
    }

    /// Decodes and classifies the scalar that ends at `index`, in a line that starts at `start`.
    @inline(__always)
    func classify(in bytes: UnsafeRawBufferPointer, endingAt index: Int, start: Int)
        -> ClassifiedScalar
    {
        guard index > start else {
            return ClassifiedScalar(scalarClass: Self.none, kind: .lineEdge, length: 0)
        }
        var first = index - 1
        while first > start, index - first < 4, unsafe bytes[first] & 0xc0 == 0x80 { first -= 1 }
        let last = unsafe classify(in: bytes, at: first, end: index)
        return last.length == index - first
            ? last : ClassifiedScalar(scalarClass: Self.none, kind: .invalid, length: 1)
    }
}
