import GrepvineDistCore

extension ReplicaRecovery {
    /// A paged copy of one partition from one peer.
    struct PartitionPull {
        let partition: Partition
        let peer: NodeID
        let purpose: RecoveryPullMessage.Purpose
        var cursor: UInt64 = 0
        let startedAt: Instant
        /// When the outstanding page was requested.
        var requestedAt = Instant.start
        /// The local records when the digests were found to differ; nil until then.
        var fingerprints: [UInt64]?
        /// The bytes that the rate limit has charged for the outstanding request.
        var chargedBytes = 0
        var retriesLeft = 4
        /// Whether every record received so far could be merged.
        var isFullyMerged = true
        /// Whether the peer withheld roots from any of the pages.
        var mayLackRoots = false
        /// Hashes of the keys copied so far.
        var keyHashes: [UInt64] = []
        var span: OpenSpan?

        /// Whether the next request bypasses the rate limit and the source's window. A joint phase
        /// must be short, and few catch-ups need more than one small page.
        var isUrgent: Bool { purpose == .catchUp && cursor == 0 }

        init(
            _ partition: Partition, from peer: NodeID, for purpose: RecoveryPullMessage.Purpose,
            _ context: borrowing NodeContext
        ) {
            (self.partition, self.peer, self.purpose) = (partition, peer, purpose)
            startedAt = context.now.instant
        }
    }
}
