/// A SIMD prefilter for a sequence of byte sets. It probes three of the sets at 16 offsets at a
/// time, and then checks each candidate against the entire sequence.
///
/// A scanner is immutable. It is a class so that a call does not copy its vectors.
final class ByteSequenceScanner: Sendable {
    private typealias Mask = SIMDMask<SIMD16<Int8>>

    /// The two ranges of allowed bytes in each lane, at an offset from the sequence's start.
    private struct Probe: Sendable {
        let offset: Int
        let lows, widths, otherLows, otherWidths: SIMD16<UInt8>

        /// Lanes beyond `sets` accept every byte.
        init(_ sets: [ByteSet], at offset: Int) {
            func lanes(_ field: (ByteSet) -> UInt8) -> SIMD16<UInt8> {
                SIMD16((0..<16).map { $0 < sets.count ? field(sets[$0]) : 255 })
            }
            self.offset = offset
            (lows, widths) = (lanes(\.low), lanes(\.width))
            (otherLows, otherWidths) = (lanes(\.otherLow), lanes(\.otherWidth))
        }

        @inline(__always)
        func members(_ bytes: UnsafeRawBufferPointer, at index: Int, isOneRange: Bool) -> Mask {
            let vector = unsafe bytes.vector(at: index &+ offset)
            let first = vector &- lows .<= widths
            return isOneRange ? first : first .| (vector &- otherLows .<= otherWidths)
        }
    }

    let byteSets: [ByteSet]
    private let probes: (Probe, Probe, Probe)
    private let isOneRangeEach: Bool
    /// The number of bytes from the start of the sequence through the last byte that the SIMD scan
    /// tests.
    private let maxLength: Int
    /// The first 16 sets, for checking a candidate with one vector comparison.
    private let head: Probe

    /// The highest fraction of text offsets that this scanner may report as possible matches. Above
    /// it, running the regex automaton alone is faster.
    private static let maxCandidateRate = 1.0 / 300

    /// Returns nil if the sequence would yield too many candidates.
    init?(_ byteSets: [ByteSet], for sample: ByteSample = ByteSample()) {
        guard Self.candidateRate(of: byteSets) <= Self.maxCandidateRate else { return nil }
        self.byteSets = byteSets
        let offsets = sample.probeOffsets(of: byteSets)
        let all = offsets.map { Probe(Array(repeating: byteSets[$0], count: 16), at: $0) }
        probes = (all[0], all[1 % all.count], all[2 % all.count])
        isOneRangeEach = offsets.allSatisfy { byteSets[$0].isOneRange }
        maxLength = (offsets.max() ?? 0) + 1
        head = Probe(byteSets, at: 0)
    }

    /// Estimates the fraction of offsets in typical text that pass the SIMD scan, which tests up to
    /// three of the byte sets.
    static func candidateRate(of byteSets: [ByteSet]) -> Double {
        frequency(of: ByteSample().probeOffsets(of: byteSets).map { byteSets[$0] })
    }

    /// Estimates the fraction of offsets in typical text at which the sequence matches. Similar
    /// bytes tend to cluster, so a repeated set counts only as a factor of one half.
    static func frequency(of byteSets: [ByteSet]) -> Double {
        var seen: Set<ByteSet> = []
        return byteSets.reduce(1) { frequency, set in
            frequency * (seen.insert(set).inserted ? set.frequency : 0.5)
        }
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
        unsafe (.!head.members(bytes, at: index, isOneRange: false)).isEmpty
    }

    private func candidate(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        let last = end - maxLength
        guard last >= 31 else {
            return stride(from: start, through: last, by: 1).first { unsafe isCandidate(bytes, $0) }
        }
        return isOneRangeEach
            ? unsafe candidate(in: bytes, from: start, through: last, isOneRange: true)
            : unsafe candidate(in: bytes, from: start, through: last, isOneRange: false)
    }

    @inline(__always)
    private func candidate(
        in bytes: UnsafeRawBufferPointer, from start: Int, through last: Int, isOneRange: Bool
    ) -> Int? {
        var index = start
        while index <= last {
            // The final block overlaps the one before it.
            let block = min(index, last &- 31)
            let left = unsafe candidates(bytes, at: block, isOneRange: isOneRange)
            let right = unsafe candidates(bytes, at: block &+ 16, isOneRange: isOneRange)
            if !(left .| right).isEmpty {
                let lanes = (left.bits | right.bits << 16) >> (index - block)
                return lanes == 0 ? nil : index + lanes.trailingZeroBitCount
            }
            index &+= 32
        }
        return nil
    }

    @inline(__always)
    private func candidates(_ bytes: UnsafeRawBufferPointer, at index: Int, isOneRange: Bool)
        -> Mask
    {
        unsafe probes.0.members(bytes, at: index, isOneRange: isOneRange)
            .& probes.1.members(bytes, at: index, isOneRange: isOneRange)
            .& probes.2.members(bytes, at: index, isOneRange: isOneRange)
    }

    private func isCandidate(_ bytes: UnsafeRawBufferPointer, _ index: Int) -> Bool {
        func passes(_ offset: Int) -> Bool {
            unsafe byteSets[offset].contains(bytes[index + offset])
        }
        return passes(probes.0.offset) && passes(probes.1.offset) && passes(probes.2.offset)
    }
}
