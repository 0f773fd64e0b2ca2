import GrepvineDistCore
import GrepvineScan

/// One batch of a QUORUM grep's hits in key order, held until their versions are confirmed
/// (rule G5).
struct ConfirmationWindow {
    private struct Candidate {
        var hit: DocumentHit
        var isConfirmed: Bool
    }

    private var candidates: ArraySlice<Candidate> = []

    var isEmpty: Bool { candidates.isEmpty }

    /// Whether the first hit may be returned.
    var isReady: Bool { candidates.first?.isConfirmed ?? false }

    var unconfirmed: [GrepQuery.KeyVersion] {
        candidates.filter { !$0.isConfirmed }.map { .init($0.hit.key, $0.hit.version) }
    }

    var partitions: PartitionSet { PartitionSet(candidates.map { Partition(of: $0.hit.key) }) }

    mutating func append(_ hit: DocumentHit, isConfirmed: Bool) {
        if candidates.isEmpty { candidates = [] }
        candidates.append(Candidate(hit: hit, isConfirmed: isConfirmed))
    }

    /// Removes and returns the first hit if it is confirmed.
    mutating func next() -> DocumentHit? { isReady ? candidates.popFirst()?.hit : nil }

    /// Applies the next results of the confirmation. They are in key order, so a hit before the
    /// last result is confirmed if it has no result of its own.
    ///
    /// - Parameters:
    ///   - isFinal: Whether no more results follow, which confirms all remaining hits.
    ///   - missing: The partitions without a quorum. Their unconfirmed hits are removed.
    mutating func apply(_ results: [DocumentHit], isFinal: Bool, missing: PartitionSet) {
        var pending = results[...]
        var kept: ArraySlice<Candidate> = []
        for var candidate in candidates {
            let key = candidate.hit.key
            pending = pending.drop { $0.key < key }
            if !candidate.isConfirmed, isFinal || !pending.isEmpty {
                if let newer = pending.first, newer.key == key { candidate.hit = newer }
                if candidate.hit.isRetraction || missing.contains(Partition(of: key)) { continue }
                candidate.isConfirmed = true
            }
            kept.append(candidate)
        }
        candidates = kept
    }
}
