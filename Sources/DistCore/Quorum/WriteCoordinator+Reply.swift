extension WriteCoordinator {
    /// A replica's reply to the write, or the reason that there is no reply.
    package enum Reply: Hashable, Sendable {
        /// The replica holds the version, or held it until a newer one arrived. This is an
        /// acknowledgement (rule W1).
        case accepted
        /// The replica stored the version but is recovering (rule R5), so it may have lost a higher
        /// acknowledged version. This counts at level ONE only: a quorum orders writes and needs
        /// in-sync replicas (rule W2).
        case acceptedWhileRecovering
        /// The replica stored the version above a transaction's intent. This counts towards QUORUM
        /// and ALL only once the transaction has ended, so the write must be sent again (rule C3).
        case acceptedWhileLocked
        /// The replica holds a higher version and never held this one.
        case superseded(Version)
        /// The replica holds a higher version and no longer knows whether it held this one earlier.
        case supersededMayHaveHeld(Version)
        /// The version is at or below the replica's purge horizon, the timestamp up to which
        /// tombstone GC blocks writes (rule T2). `wasNeverHeld` is true if it certainly never held
        /// the version.
        case belowHorizon(HybridTimestamp, wasNeverHeld: Bool)
        case notOwner(epoch: UInt64)
        case overloaded
        /// The replica has promised the key to a Paxos round, and stored nothing (rules C2, C3).
        /// It can give a conclusive reply once that round has finished.
        case promised
        /// The replica rejected the write and stored nothing.
        case refused(Failure.Code)
        /// The request definitely did not reach the replica.
        case unreachable
        /// The request was sent, but no reply will arrive. The replica may have applied it.
        case lost
    }
}

extension WriteCoordinator.Reply {
    /// Whether the replica holds or has held the version.
    var isAck: Bool {
        self == .accepted || self == .acceptedWhileRecovering || self == .acceptedWhileLocked
    }

    /// Whether the write must be sent again when a promise has ended.
    package var awaitsPromise: Bool { self == .promised || self == .acceptedWhileLocked }

    /// Whether the replica holds a higher version.
    var hasHigherVersion: Bool {
        switch self {
        case .superseded, .supersededMayHaveHeld: true
        default: false
        }
    }

    /// Whether the replica never held the version and never will.
    var neverHeld: Bool {
        switch self {
        case .superseded: true
        case .belowHorizon(_, let wasNeverHeld): wasNeverHeld
        default: false
        }
    }

    /// The version that a retry must exceed for this replica to accept it.
    var blockingVersion: Version? {
        switch self {
        case .superseded(let version), .supersededMayHaveHeld(let version): version
        case .belowHorizon(let clock, _): Version.upperBound(clock)
        default: nil
        }
    }

    var isRetryable: Bool { if case .notOwner = self { false } else { isFailure } }

    /// Whether the replica failed: it neither accepted the version nor rejected it as too old.
    var isFailure: Bool {
        switch self {
        case .overloaded, .promised, .refused, .unreachable, .lost, .notOwner: true
        case .accepted, .acceptedWhileRecovering, .acceptedWhileLocked, .superseded,
            .supersededMayHaveHeld,
            .belowHorizon:
            false
        }
    }

    /// Whether this reply overrides an earlier one from the same replica. `accepted` is final.
    /// Other replies can still change, because messages are reordered and retransmitted. A delivery
    /// failure never overrides a conclusive reply.
    func replaces(_ earlier: Self?) -> Bool {
        switch (earlier, self) {
        case (nil, _): true
        case (.accepted, _): false
        case (_, .accepted): true
        case (_, .unreachable): false
        case (_, .lost): earlier?.isRetryable ?? true
        case (.superseded(let known), .superseded(let other)): other > known
        case (.superseded, _), (.belowHorizon, .notOwner): false
        case (.supersededMayHaveHeld, .superseded), (.supersededMayHaveHeld, .belowHorizon): false
        default: true
        }
    }
}
