/// The limits of a user or token on each node; nil for no limit.
package struct AccountLimits: Hashable, Sendable {
    package var requestsPerSecond: Int?
    package var connections: Int?
    package var greps: Int?

    package init() {}

    package var rules: [String] {
        [("maxrps", requestsPerSecond), ("maxconnections", connections), ("maxgreps", greps)]
            .compactMap { name, limit in limit.map { "\(name)=\($0)" } }
    }

    /// Applies a rule such as `maxrps=100`, in which 0 removes the limit. Returns false if the rule
    /// is not about a limit.
    mutating func apply(_ rule: String) throws(RuleError) -> Bool {
        let parts = rule.lowercasedKeyword.split(separator: "=", maxSplits: 1)
        guard parts.count == 2 else { return false }
        func limit() throws(RuleError) -> Int? {
            guard let number = Int(parts[1]), (0...1_000_000_000).contains(number) else {
                throw RuleError(rule, "A limit is a number from 0 to 1000000000")
            }
            return number == 0 ? nil : number
        }
        switch parts[0] {
        case "maxrps": requestsPerSecond = try limit()
        case "maxconnections": connections = try limit()
        case "maxgreps": greps = try limit()
        default: return false
        }
        return true
    }
}

/// A salted scrypt hash of the SHA-256 of a password.
package struct PasswordHash: Hashable, Sendable {
    package let salt: [UInt8]
    package let hash: [UInt8]

    package init(salt: [UInt8], hash: [UInt8]) {
        self.salt = salt
        self.hash = hash
    }

    /// The hash without its salt, which identifies the password but cannot be used to guess it.
    package var fingerprint: String { hash.hexadecimal }
}

/// A user or a token, with its rights.
package struct Account: Hashable, Sendable {
    /// The name of a user, or `token:` followed by the ID of a token.
    package let name: String
    package var isEnabled = false
    /// Whether any password is accepted (`nopass`).
    package var acceptsAnyPassword = false
    package var passwords: [PasswordHash] = []
    /// The root selector, followed by those in parentheses.
    package var selectors = [Selector()]
    package var limits = AccountLimits()
    /// The version of the cluster settings that created the account. It distinguishes the account
    /// from an earlier one of the same name.
    package var generation: UInt64 = 0
    /// For a token: the SHA-256 of its secret, its expiry and a description.
    package var secretDigest: [UInt8] = []
    package var expiry: GrepvineTime?
    package var comment = ""

    package static let defaultName = "default"
    /// The names that stand for the administrator's certificate and for those of the nodes.
    package static let administratorName = "admin"
    package static let nodeName = "node"
    package static let tokenPrefix = "token:"

    /// Creates a disabled account without rights.
    package init(name: String) { self.name = name }

    /// The `default` user until it is changed: as in Redis, it has all rights and no password.
    package static let initialDefault = {
        var user = Account(name: defaultName)
        user.isEnabled = true
        user.acceptsAnyPassword = true
        user.selectors = [.unrestricted]
        return user
    }()

    package var isToken: Bool { name.utf8.starts(with: Self.tokenPrefix.utf8) }

    /// The rules for commands, keys, channels, databases and limits.
    package var permissionRules: [String] {
        selectors[0].rules + limits.rules
            + selectors.dropFirst().map { "(" + $0.rules.joined(separator: " ") + ")" }
    }

    /// The rules as ACL LIST shows them.
    package var description: String {
        let flags = [isEnabled ? "on" : "off"] + (acceptsAnyPassword ? ["nopass"] : [])
        return (flags + passwords.map { "#" + $0.fingerprint } + permissionRules)
            .joined(separator: " ")
    }

    /// Applies a rule that holds no password.
    package mutating func apply(_ rule: String, isCommand: (String) -> Bool) throws(RuleError) {
        switch rule.lowercasedKeyword {
        case "on": isEnabled = true
        case "off": isEnabled = false
        case "nopass":
            acceptsAnyPassword = true
            passwords = []
        case "resetpass":
            acceptsAnyPassword = false
            passwords = []
        case "clearselectors": selectors = [selectors[0]]
        case "sanitize-payload", "skip-sanitize-payload": break
        case "reset":
            isEnabled = false
            acceptsAnyPassword = false
            passwords = []
            selectors = [Selector()]
            limits = AccountLimits()
        case _ where rule.utf8.first == UInt8(ascii: "("):
            guard rule.utf8.last == UInt8(ascii: ")") else {
                throw RuleError(rule, "Unmatched parenthesis in a selector")
            }
            var selector = Selector()
            for part in rule.utf8.dropFirst().dropLast().split(separator: 32) {
                try selector.apply(String(decoding: part, as: UTF8.self), isCommand: isCommand)
            }
            if !selectors.dropFirst().contains(selector) { selectors.append(selector) }
        default:
            if try !limits.apply(rule) { try selectors[0].apply(rule, isCommand: isCommand) }
        }
    }

    /// Joins the arguments that together form a selector, such as `(+get` and `~a*)`.
    package static func joiningSelectors(_ arguments: [String]) -> [String] {
        var rules: [String] = []
        var isOpen: Bool = false
        for argument in arguments {
            if isOpen { rules[rules.count - 1] += " " + argument } else { rules.append(argument) }
            isOpen =
                (isOpen || argument.utf8.first == UInt8(ascii: "("))
                && argument.utf8.last != UInt8(ascii: ")")
        }
        return rules
    }
}

/// The form in which `ClusterSettings.accounts` stores an account: one field or rule on each line.
extension Account {
    package var encoded: String {
        let header = [
            String(generation), secretDigest.hexadecimal,
            expiry.map { String($0.milliseconds) } ?? "", Array(comment.utf8).hexadecimal,
            passwords.flatMap { [$0.salt.hexadecimal, $0.hash.hexadecimal] }.joined(separator: " "),
            isEnabled ? "on" : "off",
        ]
        return (header + (acceptsAnyPassword ? ["nopass"] : []) + permissionRules)
            .joined(separator: "\n")
    }

    /// Returns nil if the text is malformed, or has a rule that this release does not know.
    package init?(name: String, encoded: String) {
        let lines = encoded.utf8.split(separator: 10, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard lines.count > 5, let generation = UInt64(lines[0]),
            let digest = [UInt8](hexadecimal: lines[1]),
            lines[2].isEmpty || Int64(lines[2]) != nil,
            let comment = [UInt8](hexadecimal: lines[3])
        else { return nil }
        self.init(name: name)
        self.generation = generation
        secretDigest = digest
        expiry = Int64(lines[2]).map(GrepvineTime.init(milliseconds:))
        self.comment = String(decoding: comment, as: UTF8.self)
        var fields = lines[4].split(separator: " ").map { [UInt8](hexadecimal: $0) }[...]
        while let first = fields.popFirst() {
            guard let salt = first, let hash = fields.popFirst() ?? nil else { return nil }
            passwords.append(PasswordHash(salt: salt, hash: hash))
        }
        for rule in lines[5...] {
            guard (try? apply(rule) { _ in true }) != nil else { return nil }
        }
    }
}
