extension WriteCoordinator.Reply {
    /// The owner holds the version, or held it.
    var isAck: Bool { self == .accepted || self == .held }

    /// The owner holds a higher version.
    var isAbove: Bool {
        switch self {
        case .superseded, .forgotten: true
        default: false
        }
    }

    /// The owner holds a newer plain write, which this version may have preceded. An operation's
    /// write does not count: it read what came before, and that was not this version.
    var isNewer: Bool {
        switch self {
        case .superseded(let version), .forgotten(let version): !version.isOperation
        default: false
        }
    }

    /// The owner never held the version and never will.
    var neverHeld: Bool {
        switch self {
        case .superseded: true
        case .fenced(_, let isNew): isNew
        default: false
        }
    }

    /// The owner holds the write of an operation that may or may not have seen this version.
    var isUncertain: Bool {
        if case .forgotten(let version) = self { version.isOperation } else { false }
    }

    /// The version to get above before this owner accepts.
    var obstacle: Version? {
        switch self {
        case .superseded(let version), .forgotten(let version): version
        case .fenced(let clock, _): Version.limit(clock)
        default: nil
        }
    }

    var mayTakeLater: Bool { if case .notOwner = self { false } else { isFailure } }

    /// The owner neither took the version nor has a better one.
    var isFailure: Bool {
        switch self {
        case .overloaded, .promised, .refused, .unreachable, .lost, .notOwner: true
        case .accepted, .held, .superseded, .forgotten, .fenced: false
        }
    }

    /// Whether this reply tells more than the one before. An ack is final; anything else may still
    /// turn into one, because replies overtake one another and a message may be sent again. Silence
    /// takes no answer back.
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
