/// What a client presents to log in.
package struct Credentials: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    /// The user's name; nil for a token or for the `default` user.
    package var user: String?
    /// A password or a token.
    package var secret: [UInt8]

    package init(user: String? = nil, secret: [UInt8]) {
        self.user = user
        self.secret = secret
    }

    /// The text with which every token starts. The ID, an underscore and the secret follow.
    package static let tokenPrefix = "gvt_"
    package static let tokenIDLength = 16

    /// The ID of the token; nil if the secret does not have the form of a token.
    package var tokenID: String? {
        let rest = secret.dropFirst(Self.tokenPrefix.utf8.count)
        guard secret.starts(with: Self.tokenPrefix.utf8),
            rest.dropFirst(Self.tokenIDLength).first == UInt8(ascii: "_")
        else { return nil }
        return String(decoding: rest.prefix(Self.tokenIDLength), as: UTF8.self)
    }

    package var description: String { "credentials" }
    package var customMirror: Mirror { Mirror(self, children: [:]) }
}

/// A request to list or change the cluster's users and tokens. Rules have the syntax of Redis's
/// ACL SETUSER; see `Role` and `AccountLimits`.
package enum AccessRequest: Hashable, Sendable, Validated {
    case list
    /// Creates a user, or changes one unless `mustBeNew` is set.
    case setUser(name: String, rules: [String], mustBeNew: Bool)
    case deleteUsers([String])
    /// Creates a token that expires after `lifetime`, or never if that is nil.
    case createToken(rules: [String], lifetime: Duration?, comment: String)
    case revokeToken(id: String)

    /// The rule that authorises the request. Whoever can create a token can give it any right, so
    /// that needs the same right as creating a user.
    package var rule: CommandRule {
        switch self {
        case .list: .administrative("acl|list")
        case .setUser, .createToken: .administrative("acl|setuser")
        case .deleteUsers, .revokeToken: .administrative("acl|deluser")
        }
    }

    package var isValid: Bool {
        guard case .createToken(_, let lifetime?, _) = self else { return true }
        return lifetime >= .zero && lifetime.wholeMilliseconds <= ByteReader.maxCount
    }
}

/// The result of an `AccessRequest`, or of a login.
package struct AccessReport: Hashable, Sendable, Codable {
    /// A user or token, without its secrets.
    package struct Entry: Hashable, Sendable, Codable {
        /// The name of a user, or the ID of a token.
        package var name: String
        package var rules: String
        package var expiry: GrepvineTime?
        package var comment: String

        package init(name: String, rules: String, expiry: GrepvineTime?, comment: String) {
            self.name = name
            self.rules = rules
            self.expiry = expiry
            self.comment = comment
        }
    }

    /// All users and tokens for `list`, and the new token for `createToken`.
    package var users: [Entry] = []
    package var tokens: [Entry] = []
    /// The text of the new token, which no node stores; otherwise empty.
    package var token = ""
    /// The number of accounts that the request created, changed or deleted.
    package var changedCount = 0
    /// The names of the members that have not confirmed the change. It is stored nevertheless, and
    /// they apply it when they reconnect.
    package var unconfirmed: [String] = []

    package init() {}
}
