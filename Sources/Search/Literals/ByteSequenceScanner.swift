/// A SIMD prefilter for a sequence of byte sets. It probes three of the sets at 16 offsets at a
/// time, and then checks each candidate against the entire sequence.
struct ByteSequenceScanner: Sendable {
    private struct Probe: Sendable {
        var offset: Int
        var set: ByteSet
    }

    private let probes: (Probe, Probe, Probe)
    private let isOneRangeEach: Bool
    /// The number of bytes from the start of the sequence through the last byte that the SIMD scan
    /// tests.
    let maxLength: Int
    /// The allowed byte range at each offset of the sequence, for checking a candidate with one
    /// vector comparison. SIMD lanes past the sequence's end accept every byte.
    private var lows = SIMD16<UInt8>.zero
    private var widths = SIMD16<UInt8>(repeating: 255)
    private var otherLows = SIMD16<UInt8>.zero
    private var otherWidths = SIMD16<UInt8>(repeating: 255)

    /// The highest fraction of text offsets that this scanner may report as possible matches. Above
    /// it, running the regex automaton alone is faster.
    private static let maxCandidateRate = 1.0 / 300

    /// Returns nil if the sequence would yield too many candidates.
    init?(_ byteSets: [ByteSet]) {
        guard Self.candidateRate(of: byteSets) <= Self.maxCandidateRate else { return nil }
        let probeOffsets = Self.probeOffsets(of: byteSets).map {
            Probe(offset: $0, set: byteSets[$0])
        }
        probes = (
            probeOffsets[0], probeOffsets[1 % probeOffsets.count],
            probeOffsets[2 % probeOffsets.count]
        )
        isOneRangeEach = probeOffsets.allSatisfy(\.set.isOneRange)
        maxLength = (probeOffsets.map(\.offset).max() ?? 0) + 1
        for (lane, set) in byteSets.prefix(16).enumerated() {
            (lows[lane], widths[lane]) = (set.low, set.width)
            (otherLows[lane], otherWidths[lane]) = (set.otherLow, set.otherWidth)
        }
    }

    /// Estimates the fraction of offsets in typical text that pass the SIMD scan, which tests up to
    /// three of the byte sets.
    static func candidateRate(of byteSets: [ByteSet]) -> Double {
        byteSets.isEmpty ? 1 : frequency(of: probeOffsets(of: byteSets).map { byteSets[$0] })
    }

    /// Estimates the fraction of offsets in typical text at which the sequence matches. Similar
    /// bytes tend to cluster, so a repeated set counts only as a factor of one half.
    static func frequency(of byteSets: [ByteSet]) -> Double {
        var seen: Set<ByteSet> = []
        return byteSets.reduce(1) { frequency, set in
            frequency * (seen.insert(set).inserted ? set.frequency : 0.5)
        }
    }

    /// Chooses up to three offsets in the sequence for the SIMD scan to test: those of the rarest
    /// distinct byte sets, then the last offsets.
    private static func probeOffsets(of byteSets: [ByteSet]) -> [Int] {
        var seen: Set<ByteSet> = []
        let ranks = byteSets.indices.map { offset in
            let isNew = seen.insert(byteSets[offset]).inserted
            return (rank: isNew ? byteSets[offset].frequency : 0.5, offset: -offset)
        }
        return ranks.sorted { $0 < $1 }.prefix(3).map { -$0.offset }
    }

    /// Returns the first offset in `start..<end` at which the sequence matches. Within the last 16
    /// bytes of the buffer at most three of its byte sets are checked, so false positives are
    /// possible.
    func first(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        var index = start
        while let position = unsafe candidate(in: bytes, from: index, to: end) {
            guard position + 16 <= bytes.count, unsafe !matchesSequence(bytes, position) else {
                return position
            }
            index = position + 1
        }
        return nil
    }

    private func matchesSequence(_ bytes: UnsafeRawBufferPointer, _ index: Int) -> Bool {
        let vector = unsafe bytes.vector(at: index)
        let members = (vector &- lows .<= widths) .| (vector &- otherLows .<= otherWidths)
        return (.!members).isEmpty
    }

    private func candidate(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        isOneRangeEach
            ? unsafe candidate(in: bytes, from: start, to: end) { bytes, index, probe in
                unsafe bytes.vector(at: index + probe.offset) &- probe.set.low
                    .<= SIMD16(repeating: probe.set.width)
            }
            : unsafe candidate(in: bytes, from: start, to: end) { bytes, index, probe in
                let vector = unsafe bytes.vector(at: index + probe.offset)
                return (vector &- probe.set.low .<= SIMD16(repeating: probe.set.width))
                    .| (vector &- probe.set.otherLow .<= SIMD16(repeating: probe.set.otherWidth))
            }
    }

    private typealias Mask = SIMDMask<SIMD16<Int8>>

    @inline(__always)
    private func candidate(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ members: (UnsafeRawBufferPointer, Int, Probe) -> Mask
    ) -> Int? {
        let (one, two, three) = probes
        var index = start
        while index + 31 + maxLength <= end {
            let left =
                unsafe members(bytes, index, one) .& members(bytes, index, two)
                .& members(bytes, index, three)
            let right =
                unsafe members(bytes, index + 16, one) .& members(bytes, index + 16, two)
                .& members(bytes, index + 16, three)
            if !(left .| right).isEmpty {
                return left.firstLane.map { index + $0 } ?? right.firstLane.map { index + 16 + $0 }
            }
            index += 32
        }
        while index + maxLength <= end {
            if unsafe isCandidate(bytes, index) { return index }
            index += 1
        }
        return nil
    }

    private func isCandidate(_ bytes: UnsafeRawBufferPointer, _ index: Int) -> Bool {
        unsafe probes.0.set.contains(bytes[index + probes.0.offset])
            && probes.1.set.contains(bytes[index + probes.1.offset])
            && probes.2.set.contains(bytes[index + probes.2.offset])
    }
}
