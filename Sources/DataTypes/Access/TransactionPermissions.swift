package import GrepvineDistCore

/// The user on whose behalf a transaction runs, with the rights that it had at the start.
package struct TransactionPermissions: Hashable, Sendable {
    let user: String
    package let rights: Permissions

    /// Returns nil if the user has all rights, so that nothing needs to be checked.
    package init?(user: String, rights: Permissions) {
        guard !rights.isUnrestricted else { return nil }
        self.user = user
        self.rights = rights
    }

    package static func == (left: Self, right: Self) -> Bool {
        left.user == right.user && left.rights.selectors == right.rights.selectors
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(user) }
}
