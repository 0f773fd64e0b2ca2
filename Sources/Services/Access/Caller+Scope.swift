package import GrepvineDistCore

/// What a caller may see through commands that name no keys.
extension Caller {
    /// Returns the keys that a command may list or count for the caller; nil for all keys.
    package func scope(for rule: CommandRule) -> KeyScope? {
        isUnrestricted ? nil : permissions.scope(for: rule)
    }

    /// The keys that the caller's documents may have; nil for all keys.
    package var ingestScope: KeyScope? { permissions.isUnrestricted ? nil : permissions.settable }

    /// The restriction that every grep of the caller must carry; nil if it needs none.
    package var grepRestriction: GrepRestriction? {
        let scope = scope(for: .grep)
        guard scope != nil || limits.greps != nil else { return nil }
        return GrepRestriction(scope: scope, user: name, maxConcurrent: limits.greps)
    }
}

extension ChangeQuery {
    /// Limits the stream, and the grep that it follows, to the keys that the caller may search.
    package mutating func restrict(to caller: Caller) {
        restriction = caller.grepRestriction
        grep?.restriction = caller.grepRestriction
    }
}
