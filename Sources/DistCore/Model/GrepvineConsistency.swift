/// A consistency level: how many of a key's replicas must reply before a read or write succeeds.
///
/// The levels set R and W of the Dynamo paper (DeCandia et al., 2007). With `quorum` for both, the
/// replica sets of reads and writes overlap, so a read returns the latest successful write or a
/// newer one.
@nonexhaustive public enum GrepvineConsistency: String, Sendable, CaseIterable {
    /// One replica. This level has the lowest latency, but a read may return a stale value.
    case one = "ONE"
    /// A majority of the replicas in the coordinator's zone. A read sees the writes that were
    /// acknowledged at this level in the same zone. If the zone has no replica, or no zones are
    /// configured, this level is `quorum`.
    case localQuorum = "LOCAL_QUORUM"
    /// A majority of the replicas, such as 2 of 3.
    case quorum = "QUORUM"
    /// Every replica. The operation fails if any replica is unavailable.
    case all = "ALL"

    /// Parses `ONE`, `LOCAL_QUORUM`, `QUORUM` or `ALL`, ignoring case. Returns nil for any other
    /// text.
    package init?(_ text: some StringProtocol) {
        self.init(rawValue: text.uppercased())
    }

    /// Returns the number of replies that this level requires from n replicas: 1 for `one` (0 if n
    /// is 0), ⌊n/2⌋ + 1 for `quorum` and n for `all`. For `localQuorum` it is ⌊n/2⌋ + 1 too, where
    /// n counts the replicas in the zone.
    package func repliesNeeded(of owners: Int) -> Int {
        switch self {
        case .one: min(1, owners)
        case .localQuorum, .quorum: owners / 2 + 1
        case .all: owners
        }
    }
}
