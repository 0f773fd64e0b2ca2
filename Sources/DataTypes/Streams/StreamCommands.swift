import GrepvineDistCore

extension AtomicCommand {
    static let streamCommands: [CommandDefinition] = [
        .writes(
            "xadd", -5, "stream", "Appends an entry to a stream and optionally trims the stream.",
            traits: [.fast, .wakesClients, .editsInPlace], access: .write, addEntry),
        .writes(
            "xdel", -3, "stream", "Deletes entries from a stream.", traits: [.fast, .removes],
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var stream = try StreamValue(value)
            let count: Int = try stream.delete(arguments.copies(from: 1).map(entryID))
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .writes(
            "xtrim", -4, "stream",
            "Removes the oldest entries of a stream, by length or by minimum ID.", traits: .removes,
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var stream = try StreamValue(value)
            var index = 1
            guard let trimming = try Trimming(arguments, at: &index), index == arguments.count
            else { throw .syntax }
            let count = stream.trim(to: try trimming.length(of: stream))
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .writes(
            "xsetid", -3, "stream", "Sets the last generated ID of a stream.", traits: .fast,
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            guard value != nil else { throw .error("ERR no such key") }
            var stream = try StreamValue(value)
            let id = try entryID(arguments.copy(1))
            guard id >= (try stream.latest?.id ?? .lowest) else {
                throw .error(
                    "ERR The ID specified in XSETID is smaller than the target stream top item")
            }
            guard id >= stream.maxDeletedID else {
                throw .error(
                    "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
            }
            stream.lastID = id
            for index in stride(from: 2, to: arguments.count, by: 2) {
                switch try arguments.option(index) {
                case "ENTRIESADDED":
                    let count = try arguments.integer(index + 1)
                    guard count >= stream.count else {
                        throw .error(
                            "ERR The entries_added specified in XSETID is smaller than the"
                                + " target stream length")
                    }
                    stream.setAddedCount(count)
                case "MAXDELETEDID":
                    let deleted = try entryID(arguments.copy(index + 1))
                    guard deleted <= id else {
                        throw .error(
                            "ERR The ID specified in XSETID is smaller than the provided"
                                + " max_deleted_entry_id")
                    }
                    stream.maxDeletedID = deleted
                default: throw .syntax
                }
            }
            stream.store(in: &value)
            return .ok
        },
        .reads(
            "xlen", 2, "stream", "Returns the number of entries in a stream.", traits: .fast,
            access: [], elements: .count
        ) {
            (value, _, _) throws(CommandFailure) in .count(try StreamValue(value).count)
        },
        .reads(
            "xrange", -4, "stream", "Returns the stream entries in a range of IDs.",
            elements: .idRange, entries(reversed: false)),
        .reads(
            "xrevrange", -4, "stream",
            "Returns the stream entries in a range of IDs, newest first.", elements: .idRange,
            entries(reversed: true)),
    ]

    static let invalidEntryID = CommandFailure.error(
        "ERR Invalid stream ID specified as stream command argument")

    static func entryID(_ text: [UInt8]) throws(CommandFailure) -> StreamID {
        guard let id = StreamID(text) else { throw invalidEntryID }
        return id
    }

    /// Implements `XADD key [NOMKSTREAM] [(MAXLEN | MINID) [= | ~] THRESHOLD [LIMIT N]] (* | ID)
    /// FIELD VALUE…`.
    private static let addEntry: Handler = { (value, arguments, context) throws(CommandFailure) in
        var stream = try StreamValue(value)
        var index = 1
        if try arguments.option(index) == "NOMKSTREAM" {
            guard value != nil else { return .null }
            index += 1
        }
        let trimming = try Trimming(arguments, at: &index)
        if try arguments.option(index) == "NOMKSTREAM" {
            guard value != nil else { return .null }
            index += 1
        }
        let idArgument = try arguments.copy(index)
        let fields = arguments.copies(from: index + 1)
        guard !fields.isEmpty, fields.count % 2 == 0 else {
            throw .error("ERR wrong number of arguments for 'xadd' command")
        }
        let id = try newID(idArgument, after: stream.lastID, context)
        let length = try trimming?.length(of: stream, adding: id)
        // The fields are escaped twice, so each byte can become four. Only a stream that may reach
        // the limit is copied, so that the entry can be taken back.
        let maxSize = fields.reduce(stream.maxEncodedSize + 64) { $0 + 4 * $1.count + 2 }
        let old: StoredValue?? = maxSize > context.maxValueSize ? .some(value) : nil
        value?.parsed = nil
        stream.add(StreamValue.Entry(id: id, fields: fields))
        if let length { _ = stream.trim(to: length) }
        stream.store(in: &value)
        if let old {
            do throws(CommandFailure) {
                try value?.checkSize(context, replacing: old)
            } catch {
                value = old
                throw error
            }
        }
        if context.allowsChunks,
            stream.lines.count > ChunkedWrite.maxUnchunkedSize(context.chunkSize)
        {
            stream.splitIfLarge(size: context.chunkSize)
            stream.store(in: &value)
        }
        return .bytes(id.text)
    }

    private static let exhausted = CommandFailure.error(
        "ERR The stream has exhausted the last possible ID, unable to add more items")

    /// Resolves the ID argument of XADD: `*` for the current time, `5-*` for the next sequence
    /// number at time 5, or an explicit ID.
    private static func newID(
        _ idArgument: [UInt8], after last: StreamID, _ context: Context
    ) throws(CommandFailure) -> StreamID {
        if idArgument == [UInt8(ascii: "*")] {
            let now = StreamID(time: UInt64(clamping: context.now.milliseconds), sequence: 0)
            if now > last { return now }
            guard let next = last.next else { throw exhausted }
            return next
        }
        var id: StreamID
        if idArgument.suffix(2).elementsEqual("-*".utf8) {
            id = try entryID(Array(idArgument.dropLast(2)))
            if id.time == last.time {
                guard last < .highest else { throw exhausted }
                if last.sequence < .max { id.sequence = last.sequence + 1 }
            }
        } else {
            id = try entryID(idArgument)
        }
        guard id > .lowest else {
            throw .error("ERR The ID specified in XADD must be greater than 0-0")
        }
        guard id > last else {
            throw .error(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item")
        }
        return id
    }

    /// The MAXLEN or MINID option of XADD and XTRIM.
    private struct Trimming {
        private var maxLength = Int.max
        private var minID: StreamID?
        /// The maximum number of entries to remove.
        private var limit = Int.max

        /// Parses the option at `index` and advances `index` past it. Returns nil if there is none.
        init?(_ arguments: CommandArguments, at index: inout Int) throws(CommandFailure) {
            let option = try arguments.option(index)
            guard option == "MAXLEN" || option == "MINID" else { return nil }
            index += 1
            let modifier = try arguments.option(index)
            if modifier == "~" || modifier == "=" { index += 1 }
            if option == "MAXLEN" {
                maxLength = try arguments.count(index)
            } else {
                minID = try entryID(arguments.copy(index))
            }
            guard maxLength >= 0 else { throw .error("ERR The MAXLEN argument must be >= 0.") }
            index += 1
            while index + 1 < arguments.count, try arguments.option(index) == "LIMIT" {
                let count = try arguments.count(index + 1)
                guard count >= 0 else { throw .error("ERR The LIMIT argument must be >= 0.") }
                guard modifier == "~" else {
                    throw .error(
                        "ERR syntax error, LIMIT cannot be used without the special ~ option")
                }
                index += 2
                limit = count > 0 ? count : .max
            }
        }

        /// Returns the number of entries to keep, once any new entry has been added.
        func length(of stream: StreamValue, adding new: StreamID? = nil) throws(CommandFailure)
            -> Int
        {
            let count = stream.count + (new == nil ? 0 : 1)
            var surplus = max(0, count - maxLength)
            if let minID {
                surplus = new.map { $0 < minID } == true ? count : try stream.count(below: minID)
            }
            return count - min(surplus, limit)
        }
    }

    private static func entries(reversed: Bool) -> Handler {
        { (value, arguments, _) throws(CommandFailure) in
            let range = try StreamIDRange(
                arguments.copy(reversed ? 2 : 1), arguments.copy(reversed ? 1 : 2))
            var limit = Int.max
            var reader = OptionReader(arguments, from: 3)
            while let option = try reader.next() {
                guard option == "COUNT", !reader.isAtEnd else { throw .syntax }
                limit = max(0, try reader.count())
            }
            let found = try StreamValue(value).entries(
                from: range.first, through: range.last, limit: limit, reversed: reversed)
            return .array(found.map(\.reply))
        }
    }
}

/// A range of stream IDs. A bound is `-`, `+`, `5`, `5-1`, or exclusive as in `(5-1`.
struct StreamIDRange {
    /// The lowest ID in the range. Both `first` and `last` are inclusive.
    let first: StreamID
    let last: StreamID

    init(_ first: [UInt8], _ last: [UInt8]) throws(CommandFailure) {
        let (low, isAbove) = try Self.end(first, sequence: 0)
        let (high, isBelow) = try Self.end(last, sequence: .max)
        guard let lowest = isAbove ? low.next : low else {
            throw .error("ERR invalid start ID for the interval")
        }
        guard let highest = isBelow ? high.previous : high else {
            throw .error("ERR invalid end ID for the interval")
        }
        self.first = lowest
        self.last = highest
    }

    private static func end(
        _ text: [UInt8], sequence: UInt64
    ) throws(CommandFailure) -> (StreamID, isOpen: Bool) {
        if text.elementsEqual("-".utf8) { return (.lowest, false) }
        if text.elementsEqual("+".utf8) { return (.highest, false) }
        let isOpen = text.first == UInt8(ascii: "(")
        guard let id = StreamID(text.dropFirst(isOpen ? 1 : 0), sequence: sequence) else {
            throw AtomicCommand.invalidEntryID
        }
        return (id, isOpen)
    }
}
