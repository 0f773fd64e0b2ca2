package import GrepvineDistCore
import GrepvineNodeCore

/// The identity and rights of one client connection. Its front end stores it, and only the node
/// changes it.
package struct Caller {
    /// The kind of proof that a caller gave.
    enum Proof: Equatable {
        case none
        /// None was needed. `isProvisional` if the node did not know the cluster's users yet.
        case anonymous(isProvisional: Bool)
        /// The certificate of the administrator or of a node.
        case builtIn
        /// A password, a token or a certificate for the account of this generation.
        case account(generation: UInt64)
    }

    package let origin: ConnectionOrigin
    package let session: UInt64
    /// The name of the user, or `token:` and the ID of the token.
    package private(set) var name = Account.defaultName
    package private(set) var permissions = Permissions.none
    package private(set) var limits = AccountLimits()
    /// Whether the caller has all rights and no limits, so that no check can fail.
    package private(set) var isUnrestricted = false
    /// The rights under which a plain GET or SET certainly passes `Node.authorize`: none if the
    /// account has a request limit. For other keys, a front end calls `authorize`.
    package private(set) var plainAccess = Permissions.none
    private(set) var proof = Proof.none
    /// The requests that the account may still make; nil if there is no limit.
    private(set) var budget: RequestBudget?

    /// Creates a caller that has not authenticated.
    package init(origin: ConnectionOrigin, session: UInt64) {
        self.origin = origin
        self.session = session
    }

    package var isAuthenticated: Bool { proof != .none }

    mutating func assume(_ entry: AccountTable.Entry, by proof: Proof) {
        name = entry.account.name
        permissions = entry.permissions
        limits = entry.account.limits
        self.proof = proof
        budget = entry.budget
        plainAccess = budget == nil ? permissions : .none
        isUnrestricted = permissions.isUnrestricted && limits == AccountLimits()
    }
}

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
