import GrepvineDistCore

/// A change of the users and tokens in which passwords are hashed already. Applying it twice has
/// the effect of applying it once.
package struct AccountChange: Hashable {
    enum Step: Hashable {
        case rule(String)
        /// Adds `new`, unless the user has one of `known`, the same password with other salts.
        case addPassword(new: PasswordHash, known: [PasswordHash])
        case removePassword([PasswordHash])
    }

    enum Action: Hashable {
        case setUser(String, [Step], mustBeNew: Bool)
        case delete([String])
        case addToken(Account)
    }

    var action: Action
    /// The author's account as it was when the request was authorised; nil for the administrator's
    /// certificate. The change is refused if that has changed, because the author's node may have
    /// been behind (rule U3).
    var author: Author?
    /// When the change was requested. Tokens that expired a week earlier are deleted.
    var time: GrepvineTime

    struct Author: Hashable {
        let name: String
        let encoded: String?
    }

    static let maxAccounts = 2048
    static let maxPasswords = 4
    static let maxAccountSize = 16 << 10
    static let maxTotalSize = 1 << 20

    /// Returns the accounts after the change, which has the settings version `version`.
    func applied(to stored: [String: String], version: UInt64) throws(GrepvineError) -> [String:
        String]
    {
        if let author, stored[author.name] != author.encoded {
            throw ClusterView.refusal(
                "the rights of user \(author.name) changed meanwhile", .permissionDenied)
        }
        var accounts = stored
        switch action {
        case .delete(let names):
            for name in names { accounts[name] = nil }
            return accounts
        case .setUser(let name, let steps, let mustBeNew):
            guard !mustBeNew || stored[name] == nil else {
                throw ClusterView.refusal("user \(name) exists already", .conflict)
            }
            var user = name == Account.defaultName ? .initialDefault : Account(name: name)
            if name != Account.defaultName { user.generation = version }
            if let encoded = stored[name] {
                user = Account(name: name, encoded: encoded) ?? Account(name: name)
            }
            for step in steps { try Self.apply(step, to: &user) }
            accounts[name] = user.encoded
        case .addToken(let token):
            accounts = accounts.filter { name, encoded in
                guard name.hasPrefix(Account.tokenPrefix),
                    let expiry = Account(name: name, encoded: encoded)?.expiry
                else { return true }
                return time < expiry + .seconds(7 * 86400)
            }
            accounts[token.name] = token.encoded
        }
        try Self.checkSize(of: accounts)
        return accounts
    }

    private static func apply(_ step: Step, to user: inout Account) throws(GrepvineError) {
        switch step {
        case .rule(let rule):
            do { try user.apply(rule) { _ in true } } catch { throw GrepvineError(error) }
        case .addPassword(let new, let known):
            user.acceptsAnyPassword = false
            guard !user.passwords.contains(where: (known + [new]).contains) else { return }
            guard user.passwords.count < maxPasswords else {
                throw ClusterView.refusal("a user has at most \(maxPasswords) passwords", .tooLarge)
            }
            user.passwords.append(new)
        case .removePassword(let hashes):
            guard user.passwords.contains(where: hashes.contains) else {
                throw GrepvineError(RuleError("<", "The user does not have this password"))
            }
            user.passwords.removeAll(where: hashes.contains)
        }
    }

    private static func checkSize(of accounts: [String: String]) throws(GrepvineError) {
        let sizes = accounts.values.map(\.utf8.count)
        guard sizes.allSatisfy({ $0 <= maxAccountSize }) else {
            throw ClusterView.refusal(
                "the rules of a user or token are limited to \(maxAccountSize) bytes", .tooLarge)
        }
        guard sizes.count <= maxAccounts, sizes.reduce(0, +) <= maxTotalSize else {
            throw ClusterView.refusal(
                "the limit is \(maxAccounts) users and tokens, with \(maxTotalSize) bytes"
                    + " of rules", .tooLarge)
        }
    }
}

extension GrepvineError {
    init(_ error: RuleError) { self = .notApplied(.badRequest, error.description) }
}

extension ClusterView {
    /// Returns the topology with the changed accounts; nil if they are the same.
    func topology(after change: AccountChange) throws(GrepvineError) -> Topology? {
        var draft = TopologyDraft(topology)
        draft.settings = nextSettings
        draft.settings.accounts = try change.applied(
            to: topology.settings.accounts, version: draft.settings.version)
        invariant(
            change.author.map { topology.settings.accounts[$0.name] == $0.encoded } != false,
            rule: "U3", "epoch \(topology.epoch) has another account for the author of a change")
        return draft.settings.accounts == topology.settings.accounts ? nil : draft.build()
    }
}
