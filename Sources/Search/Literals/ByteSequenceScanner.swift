/// A SIMD prefilter for a sequence of byte sets. It probes three of the sets at 16 offsets at a
/// time, and then checks each candidate against the entire sequence.
struct ByteSequenceScanner: Sendable {
    private struct Probe: Sendable {
        var offset: Int
        var set: ByteSet
    }

    private let probes: (Probe, Probe, Probe)
    private let isOneRangeEach: Bool
    /// The number of bytes from the start of the sequence through its last probe.
    let maxLength: Int
    /// The ranges of the entire sequence, for checking a candidate with one vector comparison.
    /// Lanes past its end accept every byte.
    private var lows = SIMD16<UInt8>.zero
    private var widths = SIMD16<UInt8>(repeating: 255)
    private var otherLows = SIMD16<UInt8>.zero
    private var otherWidths = SIMD16<UInt8>(repeating: 255)

    /// If a larger fraction of offsets are candidates, the automaton alone is faster.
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

    /// Estimates the fraction of offsets in typical text that pass the three probes.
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

    /// Chooses up to three offsets to probe: those of the rarest distinct sets, then the last ones.
    private static func probeOffsets(of byteSets: [ByteSet]) -> [Int] {
        var seen: Set<ByteSet> = []
        let ranks = byteSets.indices.map { offset in
            let isNew = seen.insert(byteSets[offset]).inserted
            return (rank: isNew ? byteSets[offset].frequency : 0.5, offset: -offset)
        }
        return ranks.sorted { $0 < $1 }.prefix(3).map { -$0.offset }
    }

    /// Returns the first offset in `start..<end` at which the sequence matches. Within the last 16
    /// bytes of the buffer only the probes are checked, so false positives are possible.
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
