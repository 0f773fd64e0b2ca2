/// Estimates of how often a scanner stops in text like the sample.
extension ByteSample {
    /// The number of byte sets, the rarest by `ByteFrequency`, that are counted in the sample.
    private static let maxCounted = 32
    /// The weight of the prediction by `ByteFrequency`, as a number of sampled bytes.
    private static let predictedBytes = 1024.0

    /// The lanes of a block of 16 sample offsets that pass the probes chosen so far.
    private typealias Block = (start: Int, lanes: SIMDMask<SIMD16<Int8>>)

    /// Chooses up to three offsets in a sequence of byte sets for a SIMD scan to test.
    ///
    /// Each one leaves the fewest candidates together with those before it. Counting combinations
    /// matters in structured data, where `"` and `:` are rare enough but usually occur together.
    /// The count in the sample is added to the one that `ByteFrequency` predicts, which therefore
    /// decides among bytes that the sample lacks.
    func probeOffsets(of sets: [ByteSet]) -> [Int] {
        let frequencies = sets.map(\.frequency)
        func rank(_ offset: Int, _ cost: Double) -> (Double, Int, Int) {
            (cost, -ByteFrequency.rarity(of: sets[offset].low), -offset)
        }
        var remaining = Array(
            sets.indices.sorted { rank($0, frequencies[$0]) < rank($1, frequencies[$1]) }
                .prefix(Self.maxCounted))
        var blocks: [Block] = stride(from: 0, to: bytes.count - sets.count - 14, by: 16).map {
            ($0, SIMDMask(repeating: true))
        }
        var (chosen, predicted) = ([Int](), Self.predictedBytes)
        while chosen.count < 3 {
            let options = remaining.map { offset in
                // Similar bytes tend to cluster, so a repeated set only halves the prediction.
                let isRepeated = chosen.contains { sets[$0] == sets[offset] }
                let prediction = predicted * (isRepeated ? 0.5 : frequencies[offset])
                let count = count(sets[offset], at: offset, in: blocks)
                return (offset, prediction, rank: rank(offset, prediction + Double(count)))
            }
            guard let (offset, prediction, _) = options.min(by: { $0.rank < $1.rank }) else {
                break
            }
            chosen.append(offset)
            remaining.removeAll { $0 == offset }
            predicted = prediction
            blocks = blocks.map { ($0.start, lanes(of: $0, with: sets[offset], at: offset)) }
            blocks.removeAll { $0.lanes.isEmpty }
        }
        return chosen
    }

    private func count(_ set: ByteSet, at offset: Int, in blocks: [Block]) -> Int {
        var counts = SIMD16<UInt16>.zero
        for block in blocks {
            counts &+= SIMD16(truncatingIfNeeded: lanes(of: block, with: set, at: offset).bytes & 1)
        }
        return Int(counts.wrappedSum())
    }

    @inline(__always)
    private func lanes(of block: Block, with set: ByteSet, at offset: Int)
        -> SIMDMask<SIMD16<Int8>>
    {
        // `probeOffsets` forms only blocks in which the entire sequence lies within the sample.
        unsafe bytes.withUnsafeBytes {
            unsafe block.lanes .& set.members(of: $0.vector(at: block.start &+ offset))
        }
    }

    /// Returns the prefilter that costs least on the sample. The list is in order of preference,
    /// and a later one must be a fifth cheaper.
    func cheapest(of prefilters: [Prefilter]) -> Prefilter? {
        var best: (prefilter: Prefilter, cost: Int)?
        for prefilter in prefilters {
            let cost = prefilter.scanCost * bytes.count + candidates(of: prefilter) * Self.capacity
            if best.map({ 5 * cost < 4 * $0.cost }) ?? true { best = (prefilter, cost) }
        }
        return best?.prefilter
    }

    private func candidates(of prefilter: Prefilter) -> Int {
        unsafe bytes.withUnsafeBytes { text in
            var (count, index) = (0, 0)
            while let offset = unsafe prefilter.first(in: text, from: index, to: text.count) {
                (count, index) = (count + 1, offset + 1)
            }
            return count
        }
    }
}
