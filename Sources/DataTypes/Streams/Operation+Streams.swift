import GrepvineDistCore

extension Operation {
    /// The single-key commands on stream entries.
    static let streams: [OperationCommand] = [
        .writes("xadd", -5, "stream", "Appends an entry to a stream and optionally trims the stream.", addEntry),
        .writes("xdel", -3, "stream", "Deletes entries from a stream.") {
            (value, words, _) throws(OperationError) in
            var stream = try StreamValue(value)
            var names: [EntryID] = []
            for word in words.rest(1) { names.append(try entryID(word)) }
            try stream.prepare(names)
            var count = 0
            for name in names where try stream.delete(name) { count += 1 }
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .writes("xtrim", -4, "stream", "Removes the oldest entries of a stream, by length or by minimum ID.") {
            (value, words, _) throws(OperationError) in
            var stream = try StreamValue(value)
            var index = 1
            let count = try trim(&stream, words, &index)
            guard let count, index == words.count else { throw .syntax }
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .writes(
            "xsetid", -3, "stream",
            "Sets the last generated ID of a stream."
        ) {
            (value, words, _) throws(OperationError) in
            guard value != nil else { throw OperationError(text: "ERR no such key") }
            var stream = try StreamValue(value)
            let id = try entryID(words[1])
            guard id >= (try stream.latest?.id ?? .lowest) else {
                throw OperationError(
                    text: "ERR The ID specified in XSETID is smaller than the target stream top"
                        + " item")
            }
            guard id >= stream.deleted else {
                throw OperationError(
                    text: "ERR The ID specified in XSETID is smaller than current"
                        + " max_deleted_entry_id")
            }
            stream.last = id
            for index in stride(from: 2, to: words.count, by: 2) {
                switch try words.option(index) {
                case "ENTRIESADDED":
                    let count = try words.integer(index + 1)
                    guard count >= stream.count else {
                        throw OperationError(
                            text: "ERR The entries_added specified in XSETID is smaller than the"
                                + " target stream length")
                    }
                    stream.set(added: count, deleted: nil)
                case "MAXDELETEDID":
                    let deleted = try entryID(words[index + 1])
                    guard deleted <= id else {
                        throw OperationError(
                            text: "ERR The ID specified in XSETID is smaller than the provided"
                                + " max_deleted_entry_id")
                    }
                    stream.set(added: nil, deleted: deleted)
                default: throw .syntax
                }
            }
            stream.store(in: &value)
            return .ok
        },
        .reads("xlen", 2, "stream", "Returns the number of entries in a stream.") {
            (value, _, _) throws(OperationError) in .count(try StreamValue(value).count)
        },
        .reads("xrange", -4, "stream", "Returns the stream entries in a range of IDs.") {
            (value, words, _) throws(OperationError) in
            try entries(value, words, first: try words[1], last: try words[2], reversed: false)
        },
        .reads("xrevrange", -4, "stream", "Returns the stream entries in a range of IDs, newest first.") {
            (value, words, _) throws(OperationError) in
            try entries(value, words, first: try words[2], last: try words[1], reversed: true)
        },
    ]

    static let invalidEntryID = OperationError(
        text: "ERR Invalid stream ID specified as stream command argument")

    static func entryID(_ text: [UInt8]) throws(OperationError) -> EntryID {
        guard let id = EntryID(text) else { throw invalidEntryID }
        return id
    }

    /// Implements `XADD key [NOMKSTREAM] [(MAXLEN | MINID) [= | ~] THRESHOLD [LIMIT N]] (* | ID)
    /// FIELD VALUE…`.
    private static let addEntry: Function = { (value, words, context) throws(OperationError) in
        var stream = try StreamValue(value)
        var index = 1
        if try words.option(index) == "NOMKSTREAM" {
            guard value != nil else { return .null }
            index += 1
        }
        let trimming = index
        var none = try StreamValue(nil)
        _ = try trim(&none, words, &index)
        if try words.option(index) == "NOMKSTREAM" {
            guard value != nil else { return .null }
            index += 1
        }
        let name = try words[index]
        let fields = words.rest(index + 1)
        guard !fields.isEmpty, fields.count % 2 == 0 else {
            throw OperationError(text: "ERR wrong number of arguments for 'xadd' command")
        }
        let id = try newID(name, after: stream.last, context)
        stream.add(StreamValue.Entry(id: id, fields: fields))
        index = trimming
        _ = try trim(&stream, words, &index)
        stream.store(in: &value)
        return .bytes(id.text)
    }

    private static let exhausted = OperationError(
        text: "ERR The stream has exhausted the last possible ID, unable to add more items")

    /// Resolves the ID argument of XADD: `*` for the current time, `5-*` for the next sequence
    /// number at time 5, or an explicit ID.
    private static func newID(
        _ name: [UInt8], after last: EntryID, _ context: Context
    ) throws(OperationError) -> EntryID {
        if name == [UInt8(ascii: "*")] {
            let now = EntryID(time: UInt64(clamping: context.now.milliseconds), place: 0)
            if now > last { return now }
            guard let next = last.next else { throw exhausted }
            return next
        }
        var id: EntryID
        if name.suffix(2).elementsEqual("-*".utf8) {
            id = try entryID(Array(name.dropLast(2)))
            if id.time == last.time {
                guard last < .highest else { throw exhausted }
                if last.place < .max { id.place = last.place + 1 }
            }
        } else {
            id = try entryID(name)
        }
        guard id > .lowest else {
            throw OperationError(text: "ERR The ID specified in XADD must be greater than 0-0")
        }
        guard id > last else {
            throw OperationError(
                text: "ERR The ID specified in XADD is equal or smaller than the target stream top"
                    + " item")
        }
        return id
    }

    /// Applies the MAXLEN or MINID option at `index` and advances `index` past it. Returns the
    /// number of entries removed, or nil if there is no such option.
    private static func trim(
        _ stream: inout StreamValue, _ words: Arguments, _ index: inout Int
    ) throws(OperationError) -> Int? {
        let option = try words.option(index)
        guard option == "MAXLEN" || option == "MINID" else { return nil }
        index += 1
        let mark = try words.option(index)
        let isRough = mark == "~"
        if isRough || mark == "=" { index += 1 }
        let count: Int
        if option == "MAXLEN" {
            let most = try words.count(index)
            guard most >= 0 else {
                throw OperationError(text: "ERR The MAXLEN argument must be >= 0.")
            }
            count = stream.trim(to: most)
        } else {
            count = try stream.trim(below: try entryID(words[index]))
        }
        index += 1
        if index + 1 < words.count, try words.option(index) == "LIMIT" {
            guard isRough else {
                throw OperationError(
                    text: "ERR syntax error, LIMIT cannot be used without the special ~ option")
            }
            index += 2
        }
        return count
    }

    private static func entries(
        _ value: StoredValue?, _ words: Arguments, first: [UInt8], last: [UInt8], reversed: Bool
    ) throws(OperationError) -> OperationReply {
        let range = try EntryRange(first, last)
        var limit = Int.max
        if words.count > 3 {
            guard words.count == 5, try words.option(3) == "COUNT" else { throw .syntax }
            limit = max(0, try words.count(4))
        }
        let found = try StreamValue(value).entries(
            from: range.first, through: range.last, limit: limit, reversed: reversed)
        return .array(found.map(\.reply))
    }
}

/// A range of stream IDs. A bound is `-`, `+`, `5`, `5-1`, or exclusive as in `(5-1`.
struct EntryRange {
    /// The lowest ID in the range. Both `first` and `last` are inclusive.
    let first: EntryID
    let last: EntryID

    init(_ first: [UInt8], _ last: [UInt8]) throws(OperationError) {
        let (low, isAbove) = try Self.end(first, place: 0)
        let (high, isBelow) = try Self.end(last, place: .max)
        guard let lowest = isAbove ? low.next : low else {
            throw OperationError(text: "ERR invalid start ID for the interval")
        }
        guard let highest = isBelow ? high.previous : high else {
            throw OperationError(text: "ERR invalid end ID for the interval")
        }
        (self.first, self.last) = (lowest, highest)
    }

    func contains(_ id: EntryID) -> Bool { first <= id && id <= last }

    private static func end(
        _ text: [UInt8], place: UInt64
    ) throws(OperationError) -> (EntryID, isOpen: Bool) {
        if text.elementsEqual("-".utf8) { return (.lowest, false) }
        if text.elementsEqual("+".utf8) { return (.highest, false) }
        let isOpen = text.first == UInt8(ascii: "(")
        guard let id = EntryID(text.dropFirst(isOpen ? 1 : 0), place: place) else {
            throw Operation.invalidEntryID
        }
        return (id, isOpen)
    }
}
