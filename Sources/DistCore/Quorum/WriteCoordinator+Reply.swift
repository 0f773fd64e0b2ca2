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
        /// The replica has promised the key to a higher Paxos ballot (rule C2). Retry soon: the
        /// replica can give a conclusive reply once that atomic command has finished.
        case promised
        /// The replica rejected the write and stored nothing. The code `conflict` means that an
        /// atomic command that produced the record is being retried, and that the replica never
        /// held the version (rule C6).
        case refused(Failure.Code)
        /// The request definitely did not reach the replica.
        case unreachable
        /// The request was sent, but no reply will arrive. The replica may have applied it.
        case lost
    }
}

extension WriteCoordinator.Reply {
    /// Whether the replica holds or has held the version.
    var isAck: Bool { self == .accepted || self == .acceptedWhileRecovering }

    /// Whether the replica holds a higher version.
    var hasHigherVersion: Bool {
        switch self {
        case .superseded, .supersededMayHaveHeld: true
        default: false
        }
    }

    /// Whether the replica holds a newer blind write (such as SET), so that this write can count as
    /// applied and overwritten. An atomic command's result does not qualify, because the command
    /// read a version other than this write's.
    var hasNewerPlainWrite: Bool {
        switch self {
        case .superseded(let version), .supersededMayHaveHeld(let version):
            !version.isReadModifyWrite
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

    /// Whether the replica holds the result of an atomic command that may or may not have read this
    /// version.
    var isUncertain: Bool {
        if case .supersededMayHaveHeld(let version) = self {
            version.isReadModifyWrite
        } else {
            false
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
        case .accepted, .acceptedWhileRecovering, .superseded, .supersededMayHaveHeld,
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
