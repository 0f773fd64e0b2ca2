package import GrepvineDistCore

/// The declaration of a Redis command. Dispatch, access control, COMMAND, the fast route and the
/// memory estimates read its properties, and never test a command's name.
///
/// This is a class so that a lookup copies only a reference.
package final class CommandDefinition: Sendable {
    /// The position of a blocking command's timeout argument. A timeout of 0 blocks indefinitely.
    package enum BlockingTimeout: Hashable, Sendable {
        case never
        /// The timeout is the first argument, in seconds. `lastArgument` also uses seconds.
        case firstArgument
        case lastArgument
        /// The timeout follows the option BLOCK, in milliseconds.
        case blockOption
    }

    /// A way to run a command other than through its handler.
    package enum Route: Hashable, Sendable {
        /// An ordinary read, whose reply is this property of the record.
        case value, length, existence, type
        case expiry(ExpiryFormat)
        /// An ordinary write, unless an option needs the old value.
        case set
        case setWithTTL(milliseconds: Bool)
        case delete
        /// An ordinary read as BITFIELD_RO, if all operations are GET.
        case bitField
        /// A Lua script, given as text or by its SHA1 digest.
        case script(byHash: Bool)
        /// A change of the database for the following commands.
        case select
    }

    /// The name in lower case.
    package let name: String
    package let id: CommandID
    /// The number of arguments, including the command name and key. As in Redis, −n means at least
    /// n.
    package let arity: Int
    /// The Redis command group, such as `hash` or `generic`.
    package let group: String
    package let summary: String
    package let keys: KeySpec
    /// Whether the command can modify a key.
    package let isWrite: Bool
    package let blocking: BlockingTimeout
    package let traits: CommandTraits
    package let access: CommandAccess
    package let route: Route?
    /// The type of collection that the group of a single-key command stands for.
    package let collection: GrepvineContentType?
    /// The elements that a single-key command needs, by default a few of a `collection`.
    package let elements: ElementAccess?
    let work: AtomicCommand.Work?
    /// The implementation on the value of one key.
    let handler: AtomicCommand.Handler?
    /// The implementation of a command that reads a part of a string, on the stored bytes.
    let partReader: AtomicCommand.PartReader?
    /// The implementation on the keys of a transaction, which prefers it to `handler`.
    let transactionHandler: TransactionContext.Handler?

    private init(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: KeySpec,
        write: Bool, blocking: BlockingTimeout = .never, traits: CommandTraits,
        categories: CommandCategories? = nil, access: CommandAccess.KeyRights?,
        reach: CommandAccess.Reach?, subcommands: [Subcommands] = [], route: Route? = nil,
        elements: ElementAccess? = nil, work: AtomicCommand.Work? = nil,
        partReader: AtomicCommand.PartReader? = nil, handler: AtomicCommand.Handler?,
        transactionHandler: TransactionContext.Handler?
    ) {
        self.name = name
        self.arity = arity
        self.group = group
        self.summary = summary
        self.keys = keys
        isWrite = write
        self.blocking = blocking
        id = CommandID(name)
        self.route = route
        self.work = work
        self.handler = handler
        self.transactionHandler = transactionHandler
        collection = handler == nil ? nil : Self.collections[group]
        let isInPlace = write && collection != nil && collection != .stream
        self.partReader = partReader
        var traits = traits
        if isInPlace { traits.insert(.editsInPlace) }
        if elements == .count { traits.insert(.noTouch) }
        if blocking != .never, !traits.contains(.waitsForFirstKey) { traits.insert(.namesKeys) }
        self.traits = traits
        self.elements = elements ?? (collection == nil ? nil : .few)
        var categories =
            categories ?? (subcommands.isEmpty ? .implied(by: group, isWrite: write) : [])
        if blocking != .never { categories.insert(.blocking) }
        self.access = CommandAccess(
            CommandAccess.Form(name, categories, traits, reach), subcommands, keys: keys,
            rights: access ?? (write ? (.readWrite, .readWrite) : (.read, .read)))
    }

    /// Declares a command that the front end implements.
    ///
    /// - Parameters:
    ///   - categories: The ACL categories, if they do not follow from the group.
    ///   - access: The rights for the keys. By default, a write needs both rights.
    package convenience init(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: KeySpec = KeySpec(),
        write: Bool = false, traits: CommandTraits = [], categories: CommandCategories? = nil,
        access: CommandAccess.KeyRights? = nil, reach: CommandAccess.Reach? = nil,
        subcommands: [Subcommands] = [], route: Route? = nil
    ) {
        self.init(
            name, arity, group, summary, keys: keys, write: write, traits: traits,
            categories: categories, access: access, reach: reach, subcommands: subcommands,
            route: route, handler: nil, transactionHandler: nil)
    }

    /// Declares a command that reads the value of one key. With `perKey`, it takes a list of keys,
    /// is applied to each separately, and counts those that exist.
    static func reads(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, perKey: Bool = false,
        traits: CommandTraits = [], access: KeyAccess = .read, route: Route? = nil,
        elements: ElementAccess? = nil, work: AtomicCommand.Work? = nil,
        _ handler: @escaping AtomicCommand.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            name, arity, group, summary, keys: KeySpec((1, perKey ? -1 : 1, 1)), write: false,
            traits: traits, access: (access, access), reach: nil, route: route, elements: elements,
            work: work, handler: handler,
            transactionHandler: perKey ? countKeys(deleting: false) : nil)
    }

    /// Declares a command that reads a part of a string, and needs no copy of the rest.
    ///
    /// - Parameter forSeveralKeys: The implementation, if the command takes a list of keys.
    static func readsPart(
        _ name: String, _ arity: Int, _ group: String, _ summary: String,
        traits: CommandTraits = [], forSeveralKeys: TransactionContext.Handler? = nil,
        _ read: @escaping AtomicCommand.PartReader
    ) -> CommandDefinition {
        let handler: AtomicCommand.Handler = { (value, arguments, context) throws(CommandFailure) in
            guard let value else { return try read(RawSpan(), false, arguments, context) }
            guard !value.contentType.isCollection else {
                // As in Redis, an invalid argument is reported before the wrong type.
                _ = try read(RawSpan(), false, arguments, context)
                throw .wrongType
            }
            let bytes = value.bytes
            // Safe: every bit pattern of the span is a valid byte.
            return try read(unsafe bytes.span.bytes, true, arguments, context)
        }
        return CommandDefinition(
            name, arity, group, summary, keys: KeySpec((1, forSeveralKeys == nil ? 1 : -1, 1)),
            write: false, traits: traits, access: (.read, .read), reach: nil, partReader: read,
            handler: handler, transactionHandler: forSeveralKeys)
    }

    /// Declares a command that can modify the value of one key. See `reads` for `perKey`.
    static func writes(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, perKey: Bool = false,
        traits: CommandTraits = [], access: KeyAccess = .readWrite,
        reach: CommandAccess.Reach? = nil, route: Route? = nil, elements: ElementAccess? = nil,
        work: AtomicCommand.Work? = nil, _ handler: @escaping AtomicCommand.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            name, arity, group, summary, keys: KeySpec((1, perKey ? -1 : 1, 1)), write: true,
            traits: traits, access: (access, access), reach: reach, route: route,
            elements: elements, work: work, handler: handler,
            transactionHandler: perKey ? countKeys(deleting: traits.contains(.deletesKey)) : nil)
    }

    /// Declares a command that runs as a transaction, usually on several keys.
    static func multiKey(
        _ name: String, _ arity: Int, _ keys: (Int, Int, Int), _ group: String, _ summary: String,
        movable: MovableKeys = .none, write: Bool = true, blocking: BlockingTimeout = .never,
        traits: CommandTraits = [], categories: CommandCategories? = nil,
        access: CommandAccess.KeyRights? = nil, reach: CommandAccess.Reach? = nil,
        subcommands: [Subcommands] = [], _ handler: @escaping TransactionContext.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            name, arity, group, summary, keys: KeySpec(keys, movable: movable), write: write,
            blocking: blocking, traits: traits, categories: categories, access: access,
            reach: reach, subcommands: subcommands, handler: nil, transactionHandler: handler)
    }

    /// Declares one of Grepvine's own operations, which no name leads to.
    static func operation(
        _ operation: KeyOperation, write: Bool = true, traits: CommandTraits = [],
        _ handler: @escaping AtomicCommand.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            operation.rawValue, -2, "grepvine", "", keys: KeySpec((1, 1, 1)), write: write,
            traits: traits.union(.isOperation), access: nil, reach: nil, handler: handler,
            transactionHandler: nil)
    }

    private static let collections: [String: GrepvineContentType] = [
        "hash": .hash, "list": .list, "set": .set, "sortedset": .sortedSet, "stream": .stream,
        "geo": .sortedSet,
    ]

    package func accepts(arguments count: Int) -> Bool {
        arity >= 0 ? count == arity : count >= -arity
    }

    /// Whether `TransactionContext.perform` accepts the command.
    package var runsInTransaction: Bool { handler != nil || transactionHandler != nil }

    package var isScript: Bool { if case .script? = route { true } else { false } }

    /// Returns whether a call with `count` arguments can run as one `AtomicCommand`.
    package func isAtomic(arguments count: Int) -> Bool {
        handler != nil && (transactionHandler == nil ? count > 1 : count == 2)
    }

    /// The positions of the arguments that get the prefix of the selected database. A script gets
    /// the database number instead, because it builds key names itself.
    package func prefixedPositions(in count: Int, _ argument: (Int) -> [UInt8]) -> [Int] {
        guard !isScript else { return [] }
        let positions = keys.all(in: count, argument)
        guard case .keyPatterns? = access.command.reach else { return positions }
        return positions + KeySpec.patternPositions(in: (0..<count).map(argument))
    }

    // MARK: - Lookup

    private static let table = Array(
        [AtomicCommand.commands, TransactionContext.commands, shared, scripts].joined())
    private static let index = CommandIndex(table)

    /// Looks up a command of this module.
    static func named(_ id: CommandID) -> CommandDefinition? {
        index.position(of: id).map { table[$0] }
    }

    /// Returns the ACL rule of a command that must exist.
    package static func rule(of name: String) -> CommandRule {
        guard let command = named(CommandID(name)) else {
            preconditionFailure("\(name) is not a command")
        }
        return command.access.rule
    }
}

extension ArgumentVector {
    /// The declaration of the command; nil if its name is unknown, or only the front end has it.
    package var definition: CommandDefinition? { .named(id) }

    /// Whether this is a pop whose reply may not fit into a frame between nodes. It must then run
    /// as a transaction on its client's node, or its elements would be removed but not returned.
    package var popsMany: Bool {
        guard let definition, definition.isWrite, let last,
            definition.elements == .pop || definition.elements == .random
                || definition.blocking == .firstArgument
        else { return false }
        return Int64(decimal: last) ?? 0 >= 100_000
    }

    package var keyPositions: [Int] { definition?.keys.all(in: count) { Array(self[$0]) } ?? [] }
}
