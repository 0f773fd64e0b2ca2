/// The part of the search indexes' memory that a store has set aside. A full cache must evict for
/// it, so it grows in steps that eviction can follow.
///
/// It does not begin unless all of it can be had. A node whose keys may not be evicted therefore
/// builds no index until an eighth of its memory is free.
struct SearchIndexReservation {
    private var steps: Int

    /// Two steps fit between the soft and the hard threshold of eviction.
    private static let maxSteps = 16

    init(isComplete: Bool) { steps = isComplete ? Self.maxSteps : 0 }

    var isComplete: Bool { steps == Self.maxSteps }

    /// Returns the reserved part of the bytes that complete indexes take.
    @inline(__always)
    func part(of bytes: Int) -> Int { bytes * steps / Self.maxSteps }

    /// Returns the bytes that `grow` adds to `part(of: bytes)`.
    func step(of bytes: Int) -> Int { bytes / Self.maxSteps }

    mutating func grow() { steps = min(Self.maxSteps, steps + 1) }

    mutating func release() { steps = 0 }
}
