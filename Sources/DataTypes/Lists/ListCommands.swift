import GrepvineDistCore

extension AtomicCommand {
    /// The single-key list commands.
    static let listCommands: [CommandDefinition] = [
        push("lpush", "Prepends elements to a list.", atHead: true),
        push("rpush", "Appends elements to a list.", atHead: false, traits: .keyspaceEvent),
        push(
            "lpushx", "Prepends elements to a list only if the list exists.", atHead: true,
            creates: false),
        push(
            "rpushx", "Appends elements to a list only if the list exists.", atHead: false,
            creates: false),
        pop("lpop", "Removes and returns the first elements of a list.", atHead: true),
        pop("rpop", "Removes and returns the last elements of a list.", atHead: false),
        .reads(
            "llen", 2, "list", "Returns the length of a list.", traits: .fast, access: [],
            elements: .count
        ) {
            (value, _, _) throws(CommandFailure) in .count(try elements(value, .list).count)
        },
        .reads(
            "lrange", 4, "list", "Returns the elements of a list in a range of indexes.",
            elements: .ranks(isReversed: false)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let elements = try elements(value, .list)
            let positions = clampedRange(
                try arguments.integer(1), try arguments.integer(2), of: elements.count)
            return .array(elements[positions].map { .bytes($0.name) })
        },
        .reads("lindex", 3, "list", "Returns the list element at an index.", elements: .index) {
            (value, arguments, _) throws(CommandFailure) in
            let elements = try elements(value, .list)
            guard let resolveIndex = resolveIndex(try arguments.count(1), of: elements.count) else {
                return .null
            }
            return .bytes(elements[resolveIndex].name)
        },
        .reads(
            "lpos", -3, "list", "Returns the indexes of matching elements in a list.",
            elements: .search(.locate), work: .search, findPositions),
        .writes(
            "lset", 4, "list", "Replaces the list element at an index.", access: .write,
            elements: .search(.replace)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var elements = try elements(value, .list)
            guard value != nil else { throw CommandFailure(text: "ERR no such key") }
            guard let resolveIndex = resolveIndex(try arguments.count(1), of: elements.count) else {
                throw CommandFailure(text: "ERR index out of range")
            }
            elements[resolveIndex].name = try arguments[2]
            store(elements, .list, in: &value)
            return .ok
        },
        .writes(
            "linsert", 5, "list", "Inserts an element before or after another element of a list.",
            access: .write, elements: .search(.insert), work: .search
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let side = try arguments.option(1)
            guard side == "BEFORE" || side == "AFTER" else { throw .syntax }
            var elements = try elements(value, .list)
            guard value != nil else { return .count(0) }
            let pivot = try arguments[2]
            guard let resolveIndex = elements.firstIndex(where: { $0.name == pivot }) else {
                return .integer(-1)
            }
            elements.insert(
                CollectionElement(try arguments[3]),
                at: side == "AFTER" ? resolveIndex + 1 : resolveIndex)
            store(elements, .list, in: &value)
            return .count(elements.count)
        },
        .writes(
            "lrem", 4, "list", "Removes occurrences of an element from a list.", traits: .removes,
            access: .write, elements: .search(.remove), work: .search
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var elements = try elements(value, .list)
            let (count, name) = (try arguments.count(1), try arguments[2])
            var remaining = count == 0 ? Int.max : abs(max(count, -Int.max))
            let before = elements.count
            if count < 0 { elements.reverse() }
            elements.removeAll { element in
                guard remaining > 0, element.name == name else { return false }
                remaining -= 1
                return true
            }
            if count < 0 { elements.reverse() }
            if elements.count < before { store(elements, .list, in: &value) }
            return .count(before - elements.count)
        },
        .writes(
            "ltrim", 4, "list", "Trims a list to a range of indexes.", traits: .removes,
            access: .write, elements: .trim
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let elements = try elements(value, .list)
            let retained = clampedRange(
                try arguments.integer(1), try arguments.integer(2), of: elements.count)
            if retained.count < elements.count {
                store(Array(elements[retained]), .list, in: &value)
            }
            return .ok
        },
    ]

    /// Resolves an index that counts from the end if negative. Returns nil if it is out of range.
    private static func resolveIndex(_ index: Int, of count: Int) -> Int? {
        let position = index < 0 ? index + count : index
        return (0..<count).contains(position) ? position : nil
    }

    /// The fast path for RPUSH and LPUSH on a list that is already parsed. Returns the new length,
    /// or nil if the command must run through its regular handler.
    func push(to value: inout StoredValue?, _ context: Context) -> Int? {
        guard arguments.count > 1, value?.contentType == .list,
            case .push(let atHead)? = definition?.elements
        else { return nil }
        return value?.push(
            arguments.dropFirst().map { CollectionElement($0) }, atHead: atHead,
            within: context.maxValueSize)
    }

    private static func push(
        _ name: String, _ summary: String, atHead: Bool, creates: Bool = true,
        traits: CommandTraits = []
    ) -> CommandDefinition {
        .writes(
            name, -3, "list", summary, traits: traits.union(.fast), access: .write,
            elements: .push(atHead: atHead)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            guard creates || value != nil else { return .count(0) }
            var elements = try elements(value, .list)
            let new = arguments.rest(1).map { CollectionElement($0) }
            if atHead {
                elements.insert(contentsOf: new.reversed(), at: 0)
            } else {
                elements += new
            }
            store(elements, .list, in: &value)
            return .count(elements.count)
        }
    }

    private static func pop(_ name: String, _ summary: String, atHead: Bool) -> CommandDefinition {
        .writes(
            name, -2, "list", summary, traits: [.fast, .removes], elements: .pop(atHead: atHead)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let count = arguments.count > 1 ? try arguments.count(1) : 1
            guard count >= 0 else {
                throw .notPositive
            }
            var elements = try elements(value, .list)
            guard value != nil else { return .null }
            let taken =
                atHead
                ? Array(elements.prefix(count)) : Array(elements.suffix(count).reversed())
            if atHead {
                elements.removeFirst(taken.count)
            } else {
                elements.removeLast(taken.count)
            }
            store(elements, .list, in: &value)
            let replies = taken.map { CommandReply.bytes($0.name) }
            return arguments.count > 1 ? .array(replies) : replies.first ?? .null
        }
    }

    /// Implements `LPOS key ELEMENT [RANK N] [COUNT N] [MAXLEN N]`.
    private static let findPositions: Handler = { (value, arguments, _) throws(CommandFailure) in
        let elements = try elements(value, .list)
        var search = try PositionSearch(arguments, length: elements.count)
        search.visit(elements)
        return search.reply
    }
}
