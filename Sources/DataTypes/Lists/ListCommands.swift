import GrepvineDistCore

extension AtomicCommand {
    static let listCommands: [CommandDefinition] = [
        push("lpush", "Prepends elements to a list.", atHead: true),
        push("rpush", "Appends elements to a list.", atHead: false),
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
            (value, _, context) throws(CommandFailure) in
            .count(try ListValue(value, context).count)
        },
        .reads(
            "lrange", 4, "list", "Returns the elements of a list in a range of indexes.",
            elements: .ranks
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let list = try ListValue(value, context)
            let indexes = try clampedRange(
                arguments.integer(1), arguments.integer(2), of: list.count)
            return CollectionListing.names.reply(from: try list.text(indexes), count: indexes.count)
        },
        .reads("lindex", 3, "list", "Returns the list element at an index.") {
            (value, arguments, context) throws(CommandFailure) in
            let list = try ListValue(value, context)
            guard let index = resolveIndex(try arguments.count(1), of: list.count) else {
                return .null
            }
            return try list.elements(index..<index + 1).first.map { .bytes($0.name) } ?? .null
        },
        .reads(
            "lpos", -3, "list", "Returns the indexes of matching elements in a list.",
            work: .search, findPositions),
        .writes("lset", 4, "list", "Replaces the list element at an index.", access: .write) {
            (value, arguments, context) throws(CommandFailure) in
            guard value != nil else { throw .error("ERR no such key") }
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            guard let index = resolveIndex(try arguments.count(1), of: list.count) else {
                throw .error("ERR index out of range")
            }
            try list.replace(at: index, with: arguments.copy(2))
            return .ok
        },
        .writes(
            "linsert", 5, "list", "Inserts an element before or after another element of a list.",
            access: .write, work: .search
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let side = try arguments.option(1)
            guard side == "BEFORE" || side == "AFTER" else { throw .syntax }
            guard value != nil else { return .count(0) }
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            guard
                let pivot = try list.matches(of: arguments.copy(2), fromHead: true, limit: 1).first
            else { return .integer(-1) }
            try list.insert(arguments.copy(3), beside: pivot, after: side == "AFTER")
            return .count(list.count)
        },
        .writes(
            "lrem", 4, "list", "Removes occurrences of an element from a list.", traits: .removes,
            access: .write, work: .search
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            let count = try arguments.count(1)
            let matches = try list.matches(
                of: arguments.copy(2), fromHead: count >= 0,
                limit: count == 0 ? .max : Int(clamping: count.magnitude))
            try list.remove(matches)
            return .count(matches.count)
        },
        .writes(
            "ltrim", 4, "list", "Trims a list to a range of indexes.", traits: .removes,
            access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            try list.trim(
                to: clampedRange(arguments.integer(1), arguments.integer(2), of: list.count))
            return .ok
        },
    ]

    /// Resolves an index that counts from the end if negative. Returns nil if it is out of range.
    private static func resolveIndex(_ index: Int, of count: Int) -> Int? {
        let position = index < 0 ? index + count : index
        return (0..<count).contains(position) ? position : nil
    }

    private static func push(
        _ name: String, _ summary: String, atHead: Bool, creates: Bool = true
    ) -> CommandDefinition {
        .writes(name, -3, "list", summary, traits: [.fast, .wakesClients], access: .write) {
            (value, arguments, context) throws(CommandFailure) in
            guard creates || value != nil else { return .count(0) }
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            try list.push(arguments.copies(from: 1), atHead: atHead)
            return .count(list.count)
        }
    }

    private static func pop(_ name: String, _ summary: String, atHead: Bool) -> CommandDefinition {
        .writes(name, -2, "list", summary, traits: [.fast, .removes], elements: .pop) {
            (value, arguments, context) throws(CommandFailure) in
            let count = try arguments.popCount
            guard value != nil else { return .null }
            var list = try ListValue(taking: &value, context)
            defer { list.store(in: &value) }
            let indexes = 0..<list.count
            let popped = atHead ? indexes.prefix(count) : indexes.suffix(count)
            var taken = try list.elements(popped).map { CommandReply.bytes($0.name) }
            if !atHead { taken.reverse() }
            try list.remove(popped)
            return arguments.count > 1 ? .array(taken) : taken.first ?? .null
        }
    }

    /// Implements `LPOS key ELEMENT [RANK N] [COUNT N] [MAXLEN N]`.
    private static let findPositions: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let list = try ListValue(value, context)
        var rank: Int = 1
        var count: Int? = nil
        var maxLength: Int = 0
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let number = try arguments.count(index + 1)
            switch try arguments.option(index) {
            case "RANK": rank = number
            case "COUNT" where number >= 0: count = number
            case "MAXLEN" where number >= 0: maxLength = number
            default: throw .syntax
            }
        }
        guard rank != 0, rank > -Int.max else { throw .error("ERR RANK can't be zero") }
        let skipped = min(abs(rank) - 1, list.count)
        let matches = try list.matches(
            of: arguments.copy(1), fromHead: rank > 0,
            limit: skipped + min(count == 0 ? .max : count ?? 1, list.count),
            maxLength: maxLength > 0 ? maxLength : .max)
        let positions = matches.dropFirst(skipped).map { CommandReply.count($0.index) }
        return count == nil ? positions.first ?? .null : .array(positions)
    }
}
