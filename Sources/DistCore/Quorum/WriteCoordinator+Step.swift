extension WriteCoordinator {

    /// The origin of a write, which determines how rejections are counted.
    package enum Kind: Hashable, Sendable {
        /// No one else has sent this version.
        case new
        /// Replicas may hold the version already, as for a client's retry or a read repair.
        case resent
        /// A write of a committed transaction. Its intents have fixed its place in the order, so a
        /// replica that has moved past the version does not need it.
        case committed
    }

    /// The action that the caller must take next.
    package enum Step: Hashable, Sendable {
        case wait
        /// Write to this node's own replica, which was left until last, and report its reply.
        case storeLocally
        case finish(Outcome)
    }

    /// The final result of the write.
    package enum Outcome: Hashable, Sendable {
        /// The consistency level was reached. `acks` replicas hold the version or one that
        /// overwrote it.
        case written(Version, acks: Int)
        /// A replica holds this newer version. If `isDefinite`, the write has lost: no quorum ever
        /// held or will hold its version, so the caller can write again under a new one (rule W2).
        case conflict(Version, isDefinite: Bool)
        case failed(QuorumFailure)
    }
}
