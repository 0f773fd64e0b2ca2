import GrepvineDistCore

extension Operation {
    /// The single-key list commands.
    static let lists: [OperationCommand] = [
        .writes("lpush", -3, "list", "Prepends elements to a list.") {
            (value, words, _) throws(OperationError) in try push(&value, words, atHead: true)
        },
        .writes("rpush", -3, "list", "Appends elements to a list.") {
            (value, words, _) throws(OperationError) in try push(&value, words, atHead: false)
        },
        .writes("lpushx", -3, "list", "Prepends elements to a list only if the list exists.") {
            (value, words, _) throws(OperationError) in
            value == nil ? .count(0) : try push(&value, words, atHead: true)
        },
        .writes("rpushx", -3, "list", "Appends elements to a list only if the list exists.") {
            (value, words, _) throws(OperationError) in
            value == nil ? .count(0) : try push(&value, words, atHead: false)
        },
        .writes("lpop", -2, "list", "Removes and returns the first elements of a list.") {
            (value, words, _) throws(OperationError) in try pop(&value, words, atHead: true)
        },
        .writes("rpop", -2, "list", "Removes and returns the last elements of a list.") {
            (value, words, _) throws(OperationError) in try pop(&value, words, atHead: false)
        },
        .reads("llen", 2, "list", "Returns the length of a list.") {
            (value, _, _) throws(OperationError) in .count(try elements(value, .list).count)
        },
        .reads("lrange", 4, "list", "Returns the elements of a list in a range of indexes.") {
            (value, words, _) throws(OperationError) in
            let elements = try elements(value, .list)
            let places = places(
                try words.integer(1), try words.integer(2), of: elements.count)
            return .array(elements[places].map { .bytes($0.name) })
        },
        .reads("lindex", 3, "list", "Returns the list element at an index.") {
            (value, words, _) throws(OperationError) in
            let elements = try elements(value, .list)
            guard let place = place(try words.count(1), of: elements.count) else { return .null }
            return .bytes(elements[place].name)
        },
        .reads("lpos", -3, "list", "Returns the indexes of matching elements in a list.", position),
        .writes("lset", 4, "list", "Replaces the list element at an index.") {
            (value, words, _) throws(OperationError) in
            var elements = try elements(value, .list)
            guard value != nil else { throw OperationError(text: "ERR no such key") }
            guard let place = place(try words.count(1), of: elements.count) else {
                throw OperationError(text: "ERR index out of range")
            }
            elements[place].name = try words[2]
            store(elements, .list, in: &value)
            return .ok
        },
        .writes("linsert", 5, "list", "Inserts an element before or after another element of a list.") {
            (value, words, _) throws(OperationError) in
            let side = try words.option(1)
            guard side == "BEFORE" || side == "AFTER" else { throw .syntax }
            var elements = try elements(value, .list)
            guard value != nil else { return .count(0) }
            let pivot = try words[2]
            guard let place = elements.firstIndex(where: { $0.name == pivot }) else {
                return .integer(-1)
            }
            elements.insert(Element(try words[3]), at: side == "AFTER" ? place + 1 : place)
            store(elements, .list, in: &value)
            return .count(elements.count)
        },
        .writes("lrem", 4, "list", "Removes occurrences of an element from a list.") {
            (value, words, _) throws(OperationError) in
            var elements = try elements(value, .list)
            let (count, name) = (try words.count(1), try words[2])
            var left = count == 0 ? Int.max : abs(max(count, -Int.max))
            let before = elements.count
            if count < 0 { elements.reverse() }
            elements.removeAll { element in
                guard left > 0, element.name == name else { return false }
                left -= 1
                return true
            }
            if count < 0 { elements.reverse() }
            if elements.count < before { store(elements, .list, in: &value) }
            return .count(before - elements.count)
        },
        .writes("ltrim", 4, "list", "Trims a list to a range of indexes.") {
            (value, words, _) throws(OperationError) in
            let elements = try elements(value, .list)
            let kept = places(try words.integer(1), try words.integer(2), of: elements.count)
            if kept.count < elements.count { store(Array(elements[kept]), .list, in: &value) }
            return .ok
        },
    ]

    /// Resolves an index that counts from the end if negative. Returns nil if it is out of range.
    private static func place(_ index: Int, of count: Int) -> Int? {
        let place = index < 0 ? index + count : index
        return (0..<count).contains(place) ? place : nil
    }

    /// The fast path for RPUSH and LPUSH on a list that is already parsed. Returns the new length,
    /// or nil if the command needs the general path.
    func push(to value: inout StoredValue?, _ context: Context) -> Int? {
        guard words.count > 1, value != nil, let last = words[0].last,
            last == UInt8(ascii: "h"), ["rpush", "lpush"].contains(name)
        else { return nil }
        return value?.push(
            words.dropFirst().map { Element($0) }, atHead: name == "lpush",
            within: context.longestValue)
    }

    private static func push(
        _ value: inout StoredValue?, _ words: Arguments, atHead: Bool
    ) throws(OperationError) -> OperationReply {
        var elements = try elements(value, .list)
        let new = words.rest(1).map { Element($0) }
        if atHead { elements.insert(contentsOf: new.reversed(), at: 0) } else { elements += new }
        store(elements, .list, in: &value)
        return .count(elements.count)
    }

    private static func pop(
        _ value: inout StoredValue?, _ words: Arguments, atHead: Bool
    ) throws(OperationError) -> OperationReply {
        let count = words.count > 1 ? try words.count(1) : 1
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
        let replies = taken.map { OperationReply.bytes($0.name) }
        return words.count > 1 ? .array(replies) : replies.first ?? .null
    }

    /// Implements `LPOS key ELEMENT [RANK N] [COUNT N] [MAXLEN N]`.
    private static let position: Function = { (value, words, _) throws(OperationError) in
        let name = try words[1]
        var (rank, count, longest): (Int, Int?, Int) = (1, nil, 0)
        for index in stride(from: 2, to: words.count, by: 2) {
            let number = try words.count(index + 1)
            switch try words.option(index) {
            case "RANK": rank = number
            case "COUNT" where number >= 0: count = number
            case "MAXLEN" where number >= 0: longest = number
            default: throw .syntax
            }
        }
        guard rank != 0, rank > -Int.max else {
            throw OperationError(text: "ERR RANK can't be zero")
        }
        let elements = try elements(value, .list)
        var places = Array(elements.indices)
        if rank < 0 { places.reverse() }
        if longest > 0 { places = Array(places.prefix(longest)) }
        let found = places.filter { elements[$0].name == name }.dropFirst(abs(rank) - 1)
        guard let count else { return found.first.map { .count($0) } ?? .null }
        return .array(found.prefix(count == 0 ? .max : count).map { .count($0) })
    }
}
