package import GrepvineDistCore

/// The rights that a Redis command needs: its ACL rule, and what it does with the keys and channels
/// that it names. It is derived from the command's definition, so every command has one.
package struct CommandAccess: Sendable {
    /// The rights for a command's first key and for the others. They follow the key specifications
    /// of Valkey 9, except that HGETEX, XREADGROUP, XCLAIM and XAUTOCLAIM, which both change a key
    /// and return its contents, need both rights.
    package typealias KeyRights = (first: KeyAccess, others: KeyAccess)

    /// The keys, databases and channels that a call reaches beyond its key specification.
    package enum Reach: Sendable {
        /// The key is also read if one of these options follows the value.
        case readsWith(options: [String])
        /// The key is only read unless one of these options follows it.
        case writesOnlyWith(options: [String])
        /// The first argument names a key whose value is not accessed.
        case keyName
        /// The key is also written in the database that the second argument names.
        case targetDatabase
        /// The option DB names the database of the second key.
        case databaseOption
        /// The options BY and GET have patterns that name keys.
        case keyPatterns
        /// The first argument names a database.
        case database
        /// The command lists or counts the keys of the selected database.
        case listing
        case flush(allDatabases: Bool)
        /// The first argument names a channel.
        case channel
        case channels(from: Int)
        case channelPatterns
    }

    /// A command or one of its subcommands.
    package struct Form: Sendable {
        package let rule: CommandRule
        package let traits: CommandTraits
        package let reach: Reach?

        init(
            _ name: String, _ categories: CommandCategories, _ traits: CommandTraits,
            _ reach: Reach?
        ) {
            var categories = categories.union(traits.contains(.fast) ? .fast : .slow)
            if traits.contains(.dangerous) { categories.insert(.dangerous) }
            rule = CommandRule(name, categories)
            self.traits = traits
            self.reach = reach
        }

        /// Whether the front end writes a call to the audit log.
        package var needsAudit: Bool {
            if case .flush? = reach { return true }
            return rule.categories.contains(.admin) && !traits.contains(.auditedByNode)
        }
    }

    package let command: Form
    /// The subcommands by their names in lower case. Empty for most commands.
    package private(set) var subcommands: [String: Form] = [:]
    private let keys: KeySpec
    private let keyAccess: KeyRights

    init(_ command: Form, _ groups: [Subcommands], keys: KeySpec, rights: KeyRights) {
        self.command = command
        self.keys = keys
        keyAccess = rights
        for group in groups {
            for name in group.names.split(separator: " ") {
                subcommands[String(name)] = Form(
                    "\(command.rule.name)|\(name)", group.categories, group.traits, group.reach)
            }
        }
    }

    package var rule: CommandRule { command.rule }

    /// Returns the form of a call with `count` arguments; nil if its subcommand is unknown.
    package func form(count: Int, _ argument: (Int) -> [UInt8]) -> Form? {
        guard !subcommands.isEmpty, count > 1 else { return command }
        return subcommands[Self.keyword(argument(1))]
    }

    /// Describes a call for the authorisation check. Returns nil if its subcommand is unknown.
    ///
    /// - Parameters:
    ///   - count: The number of arguments, including the name. It must fit the command's arity.
    ///   - argument: Returns an argument. Keys have their database prefix, except in EVAL.
    package func operation(count: Int, database: Int, _ argument: (Int) -> [UInt8]) -> Operation? {
        guard let form = form(count: count, argument) else { return nil }
        let rule = form.rule
        var operation = Operation(rule)
        let prefix = rule.categories.contains(.scripting) ? DatabaseKeyPrefix.prefix(database) : []
        operation.keys = keys.all(in: count, argument).enumerated().map { index, position in
            (prefix + argument(position), index == 0 ? keyAccess.first : keyAccess.others)
        }
        func hasOption(_ names: [String], from start: Int) -> Bool {
            (start..<max(start, count)).contains { names.contains(Self.keyword(argument($0))) }
        }
        switch form.reach {
        case .readsWith(let options):
            if hasOption(options, from: 3) { operation.keys[0].access = .readWrite }
        case .writesOnlyWith(let options):
            if !hasOption(options, from: 2) { operation.keys[0].access = .read }
        case .keyName: operation.keys = [(argument(1), [])]
        case .targetDatabase:
            let target = Self.key(argument(1), movedTo: argument(2))
            operation.keys.append((target, .write))
        case .databaseOption:
            for position in (3..<count).dropLast() where Self.keyword(argument(position)) == "db" {
                let target = Self.key(operation.keys[1].key, movedTo: argument(position + 1))
                operation.keys[1].key = target
            }
        case .keyPatterns:
            let arguments = (0..<count).map(argument)
            operation.wholeDatabases = KeySpec.patternPositions(in: arguments).map {
                (Self.databases(reachedBy: arguments[$0]), .read)
            }
        case .database:
            let number = Int(String(decoding: argument(1), as: UTF8.self))
            operation.database = number.flatMap { 0..<DatabaseKeyPrefix.count ~= $0 ? $0 : nil }
        case .listing: operation.database = database
        case .flush(let allDatabases):
            operation.wholeDatabases = [
                (allDatabases ? .all : DatabaseSet(database: database), .write)
            ]
        case .channel: operation.channels = [argument(1)]
        case .channels(let start): operation.channels = (start..<count).map(argument)
        case .channelPatterns: operation.channelPatterns = (1..<count).map(argument)
        case nil: break
        }
        return operation
    }

    package func operation(_ command: ArgumentVector, database: Int) -> Operation? {
        operation(count: command.count, database: database) { Array(command[$0]) }
    }

    private static func keyword(_ argument: [UInt8]) -> String {
        String(decoding: argument.prefix(32), as: UTF8.self).lowercasedKeyword
    }

    /// Returns the key in another database, or the key itself if the command will fail.
    private static func key(_ key: [UInt8], movedTo database: [UInt8]) -> [UInt8] {
        DatabaseKeyPrefix.key(key, movedTo: Int64(decimal: database)) ?? key
    }

    /// Returns the databases in which a pattern of SORT can name keys. In database 0, the element
    /// that replaces the star can complete the prefix of any other database.
    private static func databases(reachedBy pattern: [UInt8]) -> DatabaseSet {
        let literal = Array(pattern.prefix { $0 != UInt8(ascii: "*") })
        let number = unsafe DatabaseKeyPrefix.split(literal.span.bytes).database
        if number > 0 { return DatabaseSet(database: number) }
        return zip(literal, "@db".utf8).allSatisfy { $0 == $1 } ? .all : DatabaseSet(database: 0)
    }
}

/// The declaration of subcommands that need the same rights.
package struct Subcommands {
    /// The names in lower case, separated by spaces.
    let names: String
    let categories: CommandCategories
    let traits: CommandTraits
    let reach: CommandAccess.Reach?

    package init(
        _ names: String, _ categories: CommandCategories, traits: CommandTraits = [],
        reach: CommandAccess.Reach? = nil
    ) {
        self.names = names
        self.categories = categories
        self.traits = traits
        self.reach = reach
    }
}

extension CommandCategories {
    /// Returns the categories that follow from a command's group, as in Valkey 9.
    static func implied(by group: String, isWrite: Bool) -> Self {
        let access: Self = isWrite ? .write : .read
        switch group {
        case "generic": return [.keyspace, access]
        case "connection": return .connection
        case "pubsub": return .pubSub
        case "scripting": return .scripting
        case "transactions": return .transaction
        // A command of no data type is administrative unless it declares its categories.
        default: return Self(name: group).map { [access, $0] } ?? .admin
        }
    }
}
