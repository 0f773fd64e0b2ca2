extension WriteCoordinator.Reply {
    /// Whether the replica holds or has held the version.
    var isAck: Bool { self == .accepted || self == .held }

    /// Whether the replica holds a higher version.
    var isAbove: Bool {
        switch self {
        case .superseded, .forgotten: true
        default: false
        }
    }

    /// Whether the replica holds a newer plain write, which this write can be ordered before. A
    /// write by an atomic command does not qualify, because the command read a predecessor other
    /// than this version.
    var isNewer: Bool {
        switch self {
        case .superseded(let version), .forgotten(let version): !version.isOperation
        default: false
        }
    }

    /// Whether the replica never held the version and never will.
    var neverHeld: Bool {
        switch self {
        case .superseded: true
        case .fenced(_, let isNew): isNew
        default: false
        }
    }

    /// Whether the replica holds the result of an atomic command that may or may not have read this
    /// version.
    var isUncertain: Bool {
        if case .forgotten(let version) = self { version.isOperation } else { false }
    }

    /// The version that a retry must exceed for this replica to accept it.
    var obstacle: Version? {
        switch self {
        case .superseded(let version), .forgotten(let version): version
        case .fenced(let clock, _): Version.limit(clock)
        default: nil
        }
    }

    var mayTakeLater: Bool { if case .notOwner = self { false } else { isFailure } }

    /// Whether the replica failed: it neither accepted the version nor rejected it as too old.
    var isFailure: Bool {
        switch self {
        case .overloaded, .promised, .refused, .unreachable, .lost, .notOwner: true
        case .accepted, .held, .superseded, .forgotten, .fenced: false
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
        case (_, .lost): earlier?.mayTakeLater ?? true
        case (.superseded(let known), .superseded(let other)): other > known
        case (.superseded, _), (.fenced, .notOwner): false
        case (.forgotten, .superseded), (.forgotten, .fenced): false
        default: true
        }
    }
}
