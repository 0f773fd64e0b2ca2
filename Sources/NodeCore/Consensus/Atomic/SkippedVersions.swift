import GrepvineDistCore

/// The ranges of versions that recent Paxos rounds have skipped on a replica: those between the
/// record that a round has read there and its ballot. A write in such a range must never count as
/// held, because the round did not see it (rule C2).
///
/// Counter-example: B accepts A's `SET` with version 10. Before its reply arrives, A and C run an
/// `APPEND` that reads version 5 and writes 20. If A now counted itself, the `SET` would be
/// acknowledged, and ordered between the read and the write of the `APPEND`.
struct SkippedVersions: Sendable {
    private struct Entry {
        let hash: KeyHash
        let range: Range<GrepvineVersion>
        /// The latest timestamp of this range and of all that were added before it.
        let latest: HybridTimestamp
    }

    private static let capacity = 1 << 14

    /// A ring buffer, in which entry number `n` is at `n % capacity`.
    private var entries: [Entry] = []
    private var count = 0
    private var latest = HybridTimestamp(rawValue: 0)

    mutating func insert(_ range: Range<GrepvineVersion>, of hash: KeyHash) {
        latest = max(latest, range.upperBound.clock)
        let entry = Entry(hash: hash, range: range, latest: latest)
        if count < Self.capacity {
            entries.append(entry)
        } else {
            entries[count % Self.capacity] = entry
        }
        count += 1
    }

    /// Whether a round has skipped a version of the key, or one that is forgotten may have.
    func mayContain(_ version: GrepvineVersion, of hash: KeyHash) -> Bool {
        for number in (count - entries.count..<count).reversed() {
            let entry = entries[number % Self.capacity]
            if entry.latest < version.clock { return false }
            if entry.hash == hash, entry.range.contains(version) { return true }
        }
        return count > Self.capacity
    }
}
