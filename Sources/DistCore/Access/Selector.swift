/// One set of ACL rules: the commands, and the keys, channels and databases that they may use. A
/// user may run a command if any one of its selectors allows all of it.
package struct Selector: Hashable, Sendable {
    /// The commands that a `+` or `-` rule names.
    private enum Target: Hashable {
        case categories(CommandCategories)
        case command(String)
    }

    private struct CommandGrant: Hashable {
        let target: Target
        let isAllowed: Bool
    }

    private struct KeyGrant: Hashable {
        let pattern: KeyPattern
        var access: KeyAccess
    }

    /// Whether the command rules start from `+@all` instead of `-@all`.
    private var startsWithAllCommands = false
    /// The last rule that matches a command decides.
    private var commands: [CommandGrant] = []
    private var keys: [KeyGrant] = []
    private var channels: [KeyPattern] = []
    package private(set) var databases = DatabaseSet.all

    private static let everything = KeyPattern(prefix: [])

    /// Creates a selector that allows nothing.
    package init() {}

    package static let unrestricted = {
        var selector = Selector()
        selector.startsWithAllCommands = true
        selector.keys = [KeyGrant(pattern: everything, access: .readWrite)]
        selector.channels = [everything]
        return selector
    }()

    package func allows(_ rule: CommandRule) -> Bool {
        for grant in commands.reversed() {
            switch grant.target {
            case .categories(let categories):
                if rule.categories.contains(categories) { return grant.isAllowed }
            case .command(let name):
                let text = rule.name.utf8
                let start = name.utf8
                guard text.starts(with: start) else { continue }
                let next = text.dropFirst(start.count).first
                if next == nil || next == UInt8(ascii: "|") { return grant.isAllowed }
            }
        }
        return startsWithAllCommands
    }

    /// Returns the patterns that grant the access.
    func entries(granting access: KeyAccess) -> [KeyScope.Entry] {
        keys.filter { $0.access.isSuperset(of: access) }.map {
            KeyScope.Entry(pattern: $0.pattern, databases: databases)
        }
    }

    func denial(of operation: borrowing Operation) -> AccessDenial? {
        guard allows(operation.rule) else { return .command(operation.rule.name) }
        if let number = operation.database, databases != .all, !databases.contains(database: number)
        {
            return .database
        }
        for (needed, access) in operation.wholeDatabases {
            guard databases.isSuperset(of: needed) else { return .database }
            guard KeyScope(entries(granting: access)).covers(needed) else {
                return .key(Self.everything.glob)
            }
        }
        for (key, access) in operation.keys {
            if let denial = denial(of: access, to: key) { return denial }
        }
        guard !channels.contains(where: \.matchesEverything) else { return nil }
        let refused =
            operation.channels.first { name in !channels.contains { $0.matches(name) } }
            ?? operation.channelPatterns.first { glob in !channels.contains { $0.glob == glob } }
        return refused.map(AccessDenial.channel)
    }

    private func denial(of access: KeyAccess, to key: [UInt8]) -> AccessDenial? {
        key.withRawSpan { bytes in
            let (database, start) = DatabaseKeyPrefix.split(bytes)
            guard databases.contains(database: database) else { return .database }
            let name = bytes.extracting(start..<key.count)
            for grant in keys where grant.access.isSuperset(of: access) {
                if grant.pattern.matches(name) { return nil }
            }
            return .key(key)
        }
    }
}

/// The textual form, which is the rule syntax of Redis's ACL SETUSER.
extension Selector {
    /// The rules for keys, channels, databases and commands, as ACL GETUSER shows them.
    package var keyRules: [String] {
        keys.map {
            ($0.access == .readWrite ? "~" : $0.access == .read ? "%R~" : "%W~") + $0.pattern.text
        }
    }

    package var channelRules: [String] { channels.map { "&" + $0.text } }

    package var databaseRule: String {
        if databases == .all { return "alldbs" }
        guard !databases.isEmpty else { return "resetdbs" }
        return "db=" + databases.numbers.map(String.init).joined(separator: ",")
    }

    package var commandRules: [String] {
        [startsWithAllCommands ? "+@all" : "-@all"]
            + commands.map { grant in
                let sign = grant.isAllowed ? "+" : "-"
                switch grant.target {
                case .categories(let categories): return sign + "@" + categories.names.joined()
                case .command(let name): return sign + name
                }
            }
    }

    /// The rules that rebuild the selector.
    package var rules: [String] {
        keyRules + (channels == [Self.everything] ? [] : ["resetchannels"]) + channelRules
            + (databases == .all ? [] : [databaseRule]) + commandRules
    }

    /// Applies one rule.
    ///
    /// - Parameter isCommand: Tells whether a name is that of a command or subcommand.
    mutating func apply(_ rule: String, isCommand: (String) -> Bool) throws(RuleError) {
        let keyword = rule.lowercasedKeyword
        let bytes = Array(rule.utf8)
        switch keyword {
        case "allkeys": return try apply("~*", isCommand: isCommand)
        case "allchannels": return try apply("&*", isCommand: isCommand)
        case "resetkeys": keys = []
        case "resetchannels": channels = []
        case "alldbs": databases = .all
        case "resetdbs": databases = []
        case "allcommands", "+@all":
            startsWithAllCommands = true
            commands = []
        case "nocommands", "-@all":
            startsWithAllCommands = false
            commands = []
        default:
            switch bytes.first.map(Unicode.Scalar.init) {
            case "~": try addKeys(bytes.dropFirst(), .readWrite, rule)
            case "%": try addKeys(withFlags: bytes.dropFirst(), rule)
            case "&": try addChannels(bytes.dropFirst(), rule)
            case "+", "-": try addCommands(keyword, isCommand: isCommand)
            default:
                guard keyword.utf8.starts(with: "db=".utf8) else { throw RuleError(rule) }
                try setDatabases(bytes.dropFirst(3), rule)
            }
        }
    }

    private mutating func addKeys(withFlags text: ArraySlice<UInt8>, _ rule: String)
        throws(RuleError)
    {
        let flags = text.prefix { $0 != UInt8(ascii: "~") }
        guard flags.count < text.count, !flags.isEmpty, flags.allSatisfy("RWrw".utf8.contains)
        else { throw RuleError(rule) }
        let access = KeyAccess(flags.map { "Rr".utf8.contains($0) ? KeyAccess.read : .write })
        try addKeys(text.dropFirst(flags.count + 1), access, rule)
    }

    private mutating func addKeys(_ glob: ArraySlice<UInt8>, _ access: KeyAccess, _ rule: String)
        throws(RuleError)
    {
        let pattern = try Self.pattern(glob, rule)
        guard pattern.matchesEverything || keys != Self.unrestricted.keys else {
            throw RuleError(
                rule, "All keys are allowed already; put 'resetkeys' before the pattern")
        }
        if let index = keys.firstIndex(where: { $0.pattern == pattern }) {
            keys[index].access.formUnion(access)
        } else {
            keys.append(KeyGrant(pattern: pattern, access: access))
        }
        // No pattern may follow `~*`, also if that was given as `%R~*` and `%W~*`.
        if keys.contains(where: Self.unrestricted.keys.contains) { keys = Self.unrestricted.keys }
    }

    private mutating func addChannels(_ glob: ArraySlice<UInt8>, _ rule: String) throws(RuleError) {
        let pattern = try Self.pattern(glob, rule)
        if pattern.matchesEverything { channels = [] }
        guard channels != [Self.everything] else {
            throw RuleError(
                rule, "All channels are allowed already; put 'resetchannels' before the pattern")
        }
        if !channels.contains(pattern) { channels.append(pattern) }
    }

    private static func pattern(_ glob: ArraySlice<UInt8>, _ rule: String) throws(RuleError)
        -> KeyPattern
    {
        guard glob.allSatisfy({ $0 > 32 }) else {
            throw RuleError(rule, "A pattern cannot contain spaces or control characters")
        }
        return KeyPattern(Array(glob))
    }

    private mutating func addCommands(_ rule: String, isCommand: (String) -> Bool) throws(RuleError)
    {
        let name = String(decoding: rule.utf8.dropFirst(), as: UTF8.self)
        let isAllowed = rule.utf8.first == UInt8(ascii: "+")
        var target: Target?
        if name.utf8.first == UInt8(ascii: "@") {
            target = CommandCategories(name: String(name.dropFirst())).map(Target.categories)
        } else if name.utf8.allSatisfy({ $0 > 32 && $0 != UInt8(ascii: ")") }),
            isCommand(name) || !isAllowed && MissingCommands.contains(name)
        {
            target = .command(name)
        }
        guard let target else { throw RuleError(rule, "Unknown command or category name in ACL") }
        commands.removeAll { $0.target == target }
        commands.append(CommandGrant(target: target, isAllowed: isAllowed))
    }

    private mutating func setDatabases(_ list: ArraySlice<UInt8>, _ rule: String) throws(RuleError)
    {
        databases = []
        for item in list.split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false) {
            guard let number = Int(String(decoding: item, as: UTF8.self)),
                (0..<DatabaseKeyPrefix.count).contains(number)
            else { throw RuleError(rule, "A database is a number from 0 to 15") }
            databases.formUnion(DatabaseSet(database: number))
        }
    }
}

/// An ACL rule that cannot be applied.
package struct RuleError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String

    /// Creates an error that quotes the rule, unless the rule may hold a password.
    package init(_ rule: String, _ reason: String = "Syntax error") {
        let secret = rule.utf8.firstIndex(where: "<>#!".utf8.contains)
        let shown = secret.map { String(decoding: rule.utf8[...$0], as: UTF8.self) + "..." } ?? rule
        description = "Error in ACL SETUSER modifier '\(shown.prefix(128))': \(reason)"
    }
}
