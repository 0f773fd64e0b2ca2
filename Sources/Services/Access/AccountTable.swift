import GrepvineDistCore
import GrepvineNodeCore

/// The users and tokens of the current topology, compiled for checking.
package struct AccountTable {
    package struct Entry {
        let account: Account
        let permissions: Permissions
        let budget: RequestBudget?
        /// The stored form; nil for an account that is built in.
        let encoded: String?

        init(_ account: Account, encoded: String? = nil, now: Instant = .start) {
            self.account = account
            self.encoded = encoded
            permissions = Permissions(account.selectors)
            budget = account.limits.requestsPerSecond.map { RequestBudget(rate: $0, now: now) }
        }

        /// Returns the entry for the certificate of the administrator or of a node.
        static func builtIn(_ name: String) -> Entry {
            var account = Account(name: name)
            account.isEnabled = true
            account.selectors = [.unrestricted]
            return Entry(account)
        }
    }

    private(set) var entries = [Account.defaultName: Entry(.initialDefault)]

    /// Replaces the accounts. One that cannot be decoded is kept disabled.
    mutating func load(_ stored: [String: String], now: Instant) {
        var next = [Account.defaultName: Entry(.initialDefault)]
        for (name, encoded) in stored {
            let account = { Account(name: name, encoded: encoded) ?? Account(name: name) }
            next[name] =
                entries[name]?.encoded == encoded
                ? entries[name] : Entry(account(), encoded: encoded, now: now)
        }
        entries = next
    }

    /// Returns the entry of an account that is enabled and has not expired.
    func active(_ name: String, at time: GrepvineTime) -> Entry? {
        guard let entry = entries[name], entry.account.isEnabled,
            entry.account.expiry.map({ time < $0 }) ?? true
        else { return nil }
        return entry
    }

    /// Returns the first expiry of a token after `time`.
    func nextExpiry(after time: GrepvineTime) -> GrepvineTime? {
        entries.values.compactMap(\.account.expiry).filter { time < $0 }.min()
    }

    var sorted: [Account] { entries.values.map(\.account).sorted { $0.name < $1.name } }
}
