/// Some bytes of the values that a query is about to search. A matcher uses them to choose the
/// bytes that it scans for; they never affect what matches.
package struct ByteSample: Sendable {
    package static let capacity = 8 << 10
    /// The maximum number of bytes taken from one value.
    private static let maxExcerpt = 512

    private(set) var bytes: [UInt8] = []

    package init() {}

    /// Whether `add` ignores further values.
    package var isFull: Bool { bytes.count >= Self.capacity }

    /// Adds a short value, or the middle of a long one, whose start is often an untypical header.
    package mutating func add(_ value: UnsafeRawBufferPointer) {
        let count = min(value.count, Self.maxExcerpt, Self.capacity - bytes.count)
        let start = (value.count - count) / 2
        unsafe bytes += UnsafeRawBufferPointer(rebasing: value[start..<start + count])
    }
}

/// Estimates of how often a prefilter stops in text like the sample.
extension ByteSample {
    /// The weight of the prediction by `ByteFrequency`, as a number of sampled bytes.
    private static let predictedBytes = 1024.0
    /// The number of candidates in the sample that cost less than the last probe.
    private static let toleratedCandidates = 3.0

    /// Chooses the offsets that the vector loop of a prefilter tests.
    ///
    /// Each one leaves the fewest candidates together with those before it. Counting combinations
    /// matters in structured data, where `"` and `:` are rare enough but usually occur together.
    /// The count in the sample is added to the one that `ByteFrequency` predicts, which therefore
    /// decides among bytes that the sample lacks.
    func probeOffsets(of exactBuckets: [[ByteSet]]) -> [Int] {
        let buckets = exactBuckets.map { $0.map(\.nibbleClosure) }
        let table = Prefilter.acceptanceTable(of: buckets)
        let length = table.count / 256
        var candidates: [(start: Int, buckets: UInt8)] = []
        // Every offset is a candidate for the first probe, so the counts of the bytes decide it.
        var histogram = [Int](repeating: 0, count: 256)
        for byte in bytes { histogram[Int(byte)] += 1 }
        var predicted = buckets.map { _ in Self.predictedBytes }
        var chosen: [Int] = []
        func prediction(for bucket: Int, _ offset: Int) -> Double {
            let sets = buckets[bucket]
            guard offset < sets.count else { return predicted[bucket] }
            let isRepeated = chosen.contains { $0 < sets.count && sets[$0] == sets[offset] }
            return predicted[bucket] * (isRepeated ? 0.5 : sets[offset].frequency)
        }
        func accepting(_ start: Int, _ offset: Int) -> UInt8 {
            table[offset &* 256 &+ Int(bytes[start &+ offset])]
        }
        while chosen.count < min(length, Prefilter.maxProbes) {
            var best = (offset: 0, cost: Double.infinity)
            for offset in 0..<length where !chosen.contains(offset) {
                let count =
                    chosen.isEmpty
                    ? (0..<256).reduce(0) {
                        $0 + (table[offset * 256 + $1] == 0 ? 0 : histogram[$1])
                    }
                    : candidates.count { $0.buckets & accepting($0.start, offset) != 0 }
                let cost = buckets.indices.reduce(Double(count)) {
                    $0 + prediction(for: $1, offset)
                }
                if cost <= best.cost { best = (offset, cost) }
            }
            predicted = buckets.indices.map { prediction(for: $0, best.offset) }
            if chosen.isEmpty {
                candidates = bytes.indices.dropLast(length)
                    .filter { accepting($0, best.offset) != 0 }.map { ($0, UInt8.max) }
            }
            chosen.append(best.offset)
            candidates = candidates.compactMap { start, buckets in
                let rest = buckets & accepting(start, best.offset)
                return rest == 0 ? nil : (start, rest)
            }
            if chosen.count == Prefilter.maxProbes - 1, best.cost < Self.toleratedCandidates {
                break
            }
        }
        return chosen
    }

    /// Returns the index of the first of the choices that occur least often in the sample.
    func rarest(of choices: [ByteSequences]) -> Int? {
        let counts = choices.map { choices.count > 1 ? occurrences(Prefilter($0)) : 0 }
        return counts.indices.min { counts[$0] < counts[$1] }
    }

    private func occurrences(_ prefilter: Prefilter) -> Int {
        unsafe bytes.withUnsafeBytes { text in
            var count = 0
            var index = 0
            while let offset = unsafe prefilter.first(in: text, from: index, to: text.count) {
                count += 1
                index = offset + 1
            }
            return count
        }
    }
}
