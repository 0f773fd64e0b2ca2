import GrepvineDistCore

/// The SORT and SORT_RO commands.
extension Workspace {
    static let sortingCommands: [ProgramCommand] = [
        ProgramCommand(
            "sort", -2, (1, 1, 1), "generic",
            "Sorts the elements of a list, set or sorted set, and returns or stores them.", further: .behindStore,
            sort),
        ProgramCommand(
            "sort_ro", -2, (1, 1, 1), "generic", "Returns the sorted elements of a list, set or sorted set.", write: false
        ) {
            (space, words) throws(OperationError) in
            guard !(try Sorting(words).isStored) else { throw .syntax }
            return try sort(&space, words)
        },
    ]

    /// The options of SORT: `[BY PATTERN] [LIMIT OFFSET COUNT] [GET PATTERN]… [ASC | DESC] [ALPHA]
    /// [STORE KEY]`.
    private struct Sorting {
        var by: [UInt8]?
        var limit: (offset: Int, count: Int)?
        var gets: [[UInt8]] = []
        var isReversed = false
        var isOfText = false
        var target: [UInt8]?

        var isStored: Bool { target != nil }

        init(_ words: Arguments) throws(OperationError) {
            var index = 2
            while index < words.count {
                switch try words.option(index) {
                case "ASC": isReversed = false
                case "DESC": isReversed = true
                case "ALPHA": isOfText = true
                case "BY":
                    index += 1
                    by = try words[index]
                case "GET":
                    index += 1
                    gets.append(try words[index])
                case "STORE":
                    index += 1
                    target = try words[index]
                case "LIMIT":
                    limit = (try words.count(index + 1), try words.count(index + 2))
                    index += 2
                default: throw .syntax
                }
                index += 1
            }
        }
    }

    private static let sort: ProgramCommand.Function = { (space, words) throws(OperationError) in
        let sorting = try Sorting(words)
        let value = try space.value(of: try words[1])
        var elements: [[UInt8]]
        switch value?.contentType {
        case nil: elements = []
        case .list?, .set?, .sortedSet?:
            elements = CollectionText.decode(value?.bytes ?? []).map(\.name)
        default: throw .wrongType
        }
        // Request all keys that the patterns refer to in one batch.
        let patterns = [sorting.by].compactMap(\.self) + sorting.gets
        try space.prepare(
            patterns.filter { $0.contains(star) }.flatMap { pattern in
                elements.map { Key(place(of: pattern, for: $0).key) }
            }.filter { (1...Key.longest).contains($0.bytes.count) })
        if sorting.by?.contains(star) ?? true {
            elements = try order(elements, sorting, &space)
        } else if sorting.isReversed {
            elements.reverse()
        }
        if let limit = sorting.limit {
            let rest = elements.dropFirst(max(0, limit.offset))
            elements = Array(limit.count < 0 ? rest : rest.prefix(limit.count))
        }
        var replies: [OperationReply] = []
        for element in elements {
            if sorting.gets.isEmpty { replies.append(.bytes(element)) }
            for pattern in sorting.gets {
                let found = try look(up: pattern, for: element, &space)
                replies.append(found.map { .bytes($0) } ?? .null)
            }
        }
        guard let target = sorting.target else { return .array(replies) }
        var list: StoredValue?
        let stored = replies.map { reply in
            if case .bytes(let bytes) = reply { Element(bytes) } else { Element([]) }
        }
        Operation.store(stored, .list, in: &list)
        try space.set(target, to: list)
        return .count(stored.count)
    }

    private static let star = UInt8(ascii: "*")

    private static func order(
        _ elements: [[UInt8]], _ sorting: Sorting, _ space: inout Workspace
    ) throws(OperationError) -> [[UInt8]] {
        var weighed: [(element: [UInt8], text: [UInt8], number: Double)] = []
        for element in elements {
            var text: [UInt8]? = element
            if let by = sorting.by { text = try look(up: by, for: element, &space) }
            guard !sorting.isOfText else {
                weighed.append((element, text ?? [], 0))
                continue
            }
            guard let number = text.map({ Operation.number($0) }) ?? 0 else {
                throw OperationError(
                    text: "ERR One or more scores can't be converted into double")
            }
            weighed.append((element, [], number))
        }
        weighed.sort { left, right in
            if left.number != right.number { return left.number < right.number }
            if left.text != right.text { return left.text.lexicographicallyPrecedes(right.text) }
            return left.element.lexicographicallyPrecedes(right.element)
        }
        let ordered = weighed.map(\.element)
        return sorting.isReversed ? ordered.reversed() : ordered
    }

    /// Substitutes an element into a BY or GET pattern. For element `7`, `user:*->name` is the
    /// field `name` of the key `user:7`.
    private static func place(
        of pattern: [UInt8], for element: [UInt8]
    ) -> (key: [UInt8], field: [UInt8]?) {
        guard let place = pattern.firstIndex(of: star) else { return (pattern, nil) }
        let rest = pattern[(place + 1)...]
        let arrow = Array("->".utf8)
        let split = rest.indices.dropLast().first {
            rest[$0] == arrow[0] && rest[$0 + 1] == arrow[1] && $0 + 2 < rest.endIndex
        }
        return (
            pattern[..<place] + element + rest[..<(split ?? rest.endIndex)],
            split.map { Array(rest[($0 + 2)...]) }
        )
    }

    private static func look(
        up pattern: [UInt8], for element: [UInt8], _ space: inout Workspace
    ) throws(OperationError) -> [UInt8]? {
        if pattern == [UInt8(ascii: "#")] { return element }
        guard pattern.contains(star) else { return nil }
        let (key, field) = place(of: pattern, for: element)
        guard (1...Key.longest).contains(key.count) else { return nil }
        let value = try space.value(of: key)
        guard let field else {
            return value?.contentType.isCollection == true ? nil : value?.bytes
        }
        guard value?.contentType == .hash else { return nil }
        return CollectionText.decode(value?.bytes ?? []).first { $0.name == field }?.value
    }
}
