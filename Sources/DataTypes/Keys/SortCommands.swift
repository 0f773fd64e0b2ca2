import GrepvineDistCore

extension TransactionContext {
    static let sortingCommands: [CommandDefinition] = [
        .multiKey(
            "sort", -2, (1, 1, 1), "generic",
            "Sorts the elements of a list, set or sorted set, and returns or stores them.",
            movable: .afterStore(from: 2), traits: [.dangerous, .returnsSelection],
            categories: [.write, .set, .sortedSet, .list], access: (.read, .write),
            reach: .keyPatterns, sort),
        .multiKey(
            "sort_ro", -2, (1, 1, 1), "generic",
            "Returns the sorted elements of a list, set or sorted set.", write: false,
            traits: [.dangerous, .returnsSelection], categories: [.read, .set, .sortedSet, .list],
            reach: .keyPatterns
        ) {
            (transaction, arguments) throws(CommandFailure) in
            guard try SortOptions(arguments).target == nil else { throw .syntax }
            return try sort(&transaction, arguments)
        },
    ]

    /// The options of SORT: `[BY PATTERN] [LIMIT OFFSET COUNT] [GET PATTERN]… [ASC | DESC] [ALPHA]
    /// [STORE KEY]`.
    private struct SortOptions {
        var by: [UInt8]?
        var limit: (offset: Int, count: Int)?
        var gets: [[UInt8]] = []
        var isReversed = false
        var isAlphabetic = false
        var target: [UInt8]?
        /// The database of the sorted key, which the patterns cannot leave.
        let database: Int

        init(_ arguments: CommandArguments) throws(CommandFailure) {
            database = DatabaseKeyPrefix.number(of: try arguments.copy(1))
            var reader = OptionReader(arguments, from: 2)
            while let option = try reader.next() {
                switch option {
                case "ASC": isReversed = false
                case "DESC": isReversed = true
                case "ALPHA": isAlphabetic = true
                case "BY": by = try reader.bytes()
                case "GET": gets.append(try reader.bytes())
                case "STORE": target = try reader.bytes()
                case "LIMIT": limit = (try reader.count(), try reader.count())
                default: throw .syntax
                }
            }
        }
    }

    private static let sort: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let options = try SortOptions(arguments)
        try transaction.prepare(inputs: [try arguments.copy(1)])
        let value = try transaction.value(of: try arguments.copy(1))
        var elements: [[UInt8]]
        switch value?.contentType {
        case nil: elements = []
        case .list?, .set?, .sortedSet?:
            elements = CollectionTextCodec.decode(value?.bytes ?? []).map(\.name)
        default: throw .wrongType
        }
        try transaction.countInputs(elements.count * options.gets.count)
        let keyPatterns = ([options.by ?? []] + options.gets).filter { $0.contains(star) }
        let elementBytes: Int = elements.reduce(0) { $0 + $1.count }
        var keyBytes = 0
        for pattern in keyPatterns { keyBytes += elementBytes + pattern.count * elements.count }
        guard keyBytes <= maxKeyBytes else {
            throw .error(
                "ERR SORT would look up \(keyBytes) bytes of keys, the limit is \(maxKeyBytes)")
        }
        let names = elements
        defer {
            // Request all keys that the patterns refer to in one batch.
            if transaction.isIncomplete {
                let keys: [GrepvineKey] = keyPatterns.flatMap { pattern in
                    names.map { GrepvineKey(substitute(of: pattern, for: $0).key) }
                }
                try? transaction.prepare(keys)
            }
        }
        if options.by?.contains(star) ?? true {
            elements = try order(elements, options, &transaction)
        } else if options.isReversed {
            elements.reverse()
        }
        if let limit = options.limit {
            let rest = elements.dropFirst(max(0, limit.offset))
            elements = Array(limit.count < 0 ? rest : rest.prefix(limit.count))
        }
        let maxSize = transaction.context.maxReplySize
        var replies: [CommandReply] = []
        var size: Int = 0
        for element in elements {
            if options.gets.isEmpty { replies.append(.bytes(element)) }
            for pattern in options.gets {
                let found = try look(up: pattern, for: element, options, &transaction)
                size += found?.count ?? 0
                guard size <= maxSize else { throw CommandReply.tooLarge(maxSize) }
                replies.append(found.map { .bytes($0) } ?? .null)
            }
        }
        guard let target = options.target else { return .array(replies) }
        let stored = replies.map { CollectionElement($0.argument ?? []) }
        try transaction.set(target, to: StoredValue(elements: stored, .list))
        return .count(stored.count)
    }

    /// The maximum total length of the keys that the patterns produce, which are all in memory.
    private static let maxKeyBytes = 256 << 20

    private static let star = UInt8(ascii: "*")

    private static func order(
        _ elements: [[UInt8]], _ options: SortOptions, _ transaction: inout TransactionContext
    ) throws(CommandFailure) -> [[UInt8]] {
        var weighted: [(element: [UInt8], text: [UInt8], number: Double)] = []
        for element in elements {
            var text: [UInt8]? = element
            if let by = options.by { text = try look(up: by, for: element, options, &transaction) }
            guard !options.isAlphabetic else {
                try transaction.countInputs((text?.count ?? 0) / bytesPerInput)
                weighted.append((element, text ?? [], 0))
                continue
            }
            guard let number = text.map({ AtomicCommand.parseDouble($0) }) ?? 0 else {
                throw .error("ERR One or more scores can't be converted into double")
            }
            weighted.append((element, [], number))
        }
        weighted.sort { left, right in
            if left.number != right.number { return left.number < right.number }
            if left.text != right.text { return left.text.lexicographicallyPrecedes(right.text) }
            return left.element.lexicographicallyPrecedes(right.element)
        }
        let ordered = weighted.map(\.element)
        return options.isReversed ? ordered.reversed() : ordered
    }

    /// Substitutes an element into a BY or GET pattern. For element `7`, `user:*->name` is the
    /// field `name` of the key `user:7`.
    private static func substitute(
        of pattern: [UInt8], for element: [UInt8]
    ) -> (key: [UInt8], field: [UInt8]?) {
        guard let position = pattern.firstIndex(of: star) else { return (pattern, nil) }
        let rest = pattern[(position + 1)...]
        let dash = UInt8(ascii: "-")
        let angle = UInt8(ascii: ">")
        let split = rest.indices.dropLast(2).first { rest[$0] == dash && rest[$0 + 1] == angle }
        var key: [UInt8] = []
        key.reserveCapacity(pattern.count + element.count)
        key += pattern[..<position]
        key += element
        key += rest[..<(split ?? rest.endIndex)]
        return (key, split.map { Array(rest[($0 + 2)...]) })
    }

    private static func look(
        up pattern: [UInt8], for element: [UInt8], _ options: SortOptions,
        _ transaction: inout TransactionContext
    ) throws(CommandFailure) -> [UInt8]? {
        if pattern == [UInt8(ascii: "#")] { return element }
        guard pattern.contains(star) else { return nil }
        let (key, field) = substitute(of: pattern, for: element)
        guard GrepvineKey.isValid(key),
            transaction.usesStoredNames || DatabaseKeyPrefix.number(of: key) == options.database,
            let value = try transaction.stored(key)
        else { return nil }
        guard let field else { return value.contentType.isCollection ? nil : value.bytes }
        guard value.contentType.unchunked == .hash else { return nil }
        try transaction.countInputs(1)
        return try transaction.table(key, .hash).element(field)?.value
    }
}
