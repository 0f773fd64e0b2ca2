import GrepvineDistCore

/// The XREAD, XREADGROUP, XGROUP and XINFO commands. A consumer group delivers each entry to one of
/// its consumers.
extension Workspace {
    static let streamCommands: [ProgramCommand] = [
        ProgramCommand(
            "xread", -4, (0, 0, 0), "stream",
            "Returns the entries after the given IDs from one or more streams, optionally"
                + " blocking.",
            further: .behindStreams(from: 1),
            write: false, waits: .blockOption(from: 1)
        ) {
            (space, words) throws(OperationError) in
            let reading = try Reading(words, from: 1)
            try space.prepare(reading.keys.map { Key($0) })
            // Resolve `$` on the first attempt only, so that retries of a blocked XREAD see the
            // entries added since.
            var names = reading.names
            for (index, key) in reading.keys.enumerated() {
                let stream = try StreamValue(try space.stream(of: key))
                switch names[index] {
                case [UInt8(ascii: "$")]: names[index] = stream.last.text
                case [UInt8(ascii: "+")]:
                    let last = try stream.latest?.id.previous ?? stream.last
                    names[index] = last.text
                default: break
                }
            }
            space.rephrased = Array(words.all.dropLast(names.count)) + names
            var replies: [OperationReply] = []
            for (key, name) in zip(reading.keys, names) {
                let stream = try StreamValue(try space.stream(of: key))
                let found = try stream.entries(
                    after: try Operation.entryID(name), limit: reading.limit)
                if !found.isEmpty { replies += [.bytes(key), .array(found.map(\.reply))] }
            }
            return replies.isEmpty ? .null : .streams(replies)
        },
        ProgramCommand(
            "xreadgroup", -7, (0, 0, 0), "stream",
            "Delivers new or pending stream entries to a consumer of a group, optionally"
                + " blocking.",
            further: .behindStreams(from: 4), waits: .blockOption(from: 4), readForGroup),
        ProgramCommand(
            "xgroup", -2, (2, 2, 1), "stream",
            "Creates, changes and deletes consumer groups and their consumers.", changeGroup),
        ProgramCommand(
            "xinfo", -2, (2, 2, 1), "stream", "Returns information about a stream, its consumer groups or their consumers.", write: false, describe),
    ]

    /// The arguments of XREAD and XREADGROUP: `[COUNT N] [BLOCK MILLISECONDS] [NOACK] STREAMS KEY…
    /// ID…`.
    private struct Reading {
        let keys: [[UInt8]]
        let names: [[UInt8]]
        var limit = Int.max
        var isDoneAtOnce = false

        init(_ words: Arguments, from start: Int) throws(OperationError) {
            var index = start
            while try words.option(index) != "STREAMS" {
                switch try words.option(index) {
                case "COUNT":
                    index += 1
                    let count = try words.count(index)
                    limit = count > 0 ? count : .max
                case "BLOCK":
                    index += 1
                    guard try words.integer(index) >= 0 else {
                        throw OperationError(text: "ERR timeout is negative")
                    }
                case "NOACK" where start > 1: isDoneAtOnce = true
                default: throw .syntax
                }
                index += 1
            }
            let rest = Array(words.rest(index + 1))
            guard !rest.isEmpty, rest.count % 2 == 0 else {
                throw OperationError(
                    text:
                        "ERR Unbalanced '\(words.name)' list of streams: for each stream key an ID,"
                        + " '+', or '$' must be specified.")
            }
            keys = Array(rest.prefix(rest.count / 2))
            names = Array(rest.suffix(rest.count / 2))
        }
    }

    private static let readForGroup: ProgramCommand.Function = {
        (space, words) throws(OperationError) in
        guard try words.option(1) == "GROUP" else { throw .syntax }
        let (group, reader) = (try words[2], try words[3])
        let reading = try Reading(words, from: 4)
        try space.prepare(reading.keys.map { Key($0) })
        let now = space.context.now.milliseconds
        var replies: [OperationReply] = []
        for (key, name) in zip(reading.keys, reading.names) {
            var value = try space.stream(of: key)
            var stream = try StreamValue(value)
            let place = try Operation.group(group, of: stream, words.name)
            guard name == [UInt8(ascii: ">")] else {
                // An explicit ID reads the consumer's own pending entries again.
                let first = try Operation.entryID(name)
                let mine = stream.groups[place].pending.filter {
                    $0.reader == reader && $0.id > first
                }
                let given = mine.prefix(reading.limit)
                try stream.prepare(given.map(\.id))
                var entries: [OperationReply] = []
                for old in given {
                    guard let entry = try stream.entry(old.id) else {
                        entries.append(.array([.bytes(old.id.text), .null]))
                        continue
                    }
                    entries.append(entry.reply)
                    stream.groups[place].give(old.id, to: reader, at: now, count: old.count + 1)
                }
                if stream.groups[place].note(reader, at: now, every: 10_000) || !given.isEmpty {
                    stream.store(in: &value)
                    try space.set(key, to: value)
                }
                replies += [.bytes(key), .array(entries)]
                continue
            }
            let found = try stream.entries(
                after: stream.groups[place].last, limit: reading.limit)
            guard let last = found.last else {
                // Update the seen time even without new entries, so that a polling consumer does
                // not look dead.
                if stream.groups[place].note(reader, at: now, every: 10_000) {
                    stream.store(in: &value)
                    try space.set(key, to: value)
                }
                continue
            }
            replies += [.bytes(key), .array(found.map(\.reply))]
            stream.groups[place].last = last.id
            stream.groups[place].note(reader, at: now)
            if !reading.isDoneAtOnce {
                for entry in found { stream.groups[place].give(entry.id, to: reader, at: now) }
            }
            stream.store(in: &value)
            try space.set(key, to: value)
        }
        return replies.isEmpty ? .null : .streams(replies)
    }

    private static let changeGroup: ProgramCommand.Function = {
        (space, words) throws(OperationError) in
        let (word, key, name) = (try words.option(1), try words[2], try words[3])
        var value = try space.stream(of: key)
        let isMaking = word == "CREATE" && words.rest(5).contains { $0.count == 8 }
        guard value != nil || isMaking else {
            throw OperationError(
                text:
                    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you"
                    + " may want to use the MKSTREAM option to create an empty stream"
                    + " automatically."
            )
        }
        var stream = try StreamValue(value)
        let reply: OperationReply
        switch word {
        case "CREATE":
            let last =
                try words[4] == [UInt8(ascii: "$")] ? stream.last : Operation.entryID(words[4])
            guard !stream.groups.contains(where: { $0.name == name }) else {
                throw OperationError(text: "BUSYGROUP Consumer Group name already exists")
            }
            stream.groups.append(StreamValue.Group(name: name, last: last))
            reply = .ok
        case "SETID":
            let place = try Operation.group(name, of: stream, words.name)
            stream.groups[place].last =
                try words[4] == [UInt8(ascii: "$")] ? stream.last : Operation.entryID(words[4])
            reply = .ok
        case "DESTROY":
            let before = stream.groups.count
            stream.groups.removeAll { $0.name == name }
            reply = .count(before - stream.groups.count)
        case "CREATECONSUMER":
            let place = try Operation.group(name, of: stream, words.name)
            let reader = try words[4]
            let isNew = !stream.groups[place].readers.contains { $0.name == reader }
            if isNew { stream.groups[place].note(reader, at: space.context.now.milliseconds) }
            reply = .flag(isNew)
        case "DELCONSUMER":
            let place = try Operation.group(name, of: stream, words.name)
            let reader = try words[4]
            let before = stream.groups[place].pending.count
            stream.groups[place].pending.removeAll { $0.reader == reader }
            stream.groups[place].readers.removeAll { $0.name == reader }
            reply = .count(before - stream.groups[place].pending.count)
        default: throw OperationError(text: "ERR unknown subcommand '\(word)' of XGROUP")
        }
        stream.store(in: &value)
        try space.set(key, to: value)
        return reply
    }

    private static let describe: ProgramCommand.Function = {
        (space, words) throws(OperationError) in
        let word = try words.option(1)
        guard let value = try space.stream(of: try words[2]) else {
            throw OperationError(text: "ERR no such key")
        }
        let stream = try StreamValue(value)
        let now = space.context.now.milliseconds
        switch word {
        case "STREAM": return .map(try describe(stream, words))
        case "GROUPS":
            var groups: [OperationReply] = []
            for group in stream.groups {
                groups.append(
                    .map([
                        .text("name"), .bytes(group.name), .text("consumers"),
                        .count(group.readers.count), .text("pending"), .count(group.pending.count),
                        .text("last-delivered-id"), .bytes(group.last.text), .text("entries-read"),
                        try read(by: group, of: stream), .text("lag"),
                        .count(try stream.count(after: group.last)),
                    ]))
            }
            return .array(groups)
        case "CONSUMERS":
            let group = stream.groups[try Operation.group(words[3], of: stream, words.name)]
            return .array(
                group.readers.map { reader in
                    let idle = OperationReply.integer(max(0, now - reader.seen))
                    return .map([
                        .text("name"), .bytes(reader.name), .text("pending"),
                        .count(group.pending.count { $0.reader == reader.name }), .text("idle"),
                        idle, .text("inactive"), idle,
                    ])
                })
        default: throw OperationError(text: "ERR unknown subcommand '\(word)' of XINFO")
        }
    }

    /// Implements `XINFO STREAM KEY [FULL [COUNT N]]`.
    private static func describe(
        _ stream: StreamValue, _ words: Arguments
    ) throws(OperationError) -> [OperationReply] {
        // Streams have no radix tree here, so the radix tree fields are derived from the number of
        // chunks.
        let blocks = stream.older.pieces.count + (stream.lines.isEmpty ? 0 : 1)
        let (first, last) = (try stream.earliest, try stream.latest)
        let fields: [OperationReply] = [
            .text("length"), .count(stream.count), .text("radix-tree-keys"), .count(blocks),
            .text("radix-tree-nodes"), .count(blocks + 1), .text("last-generated-id"),
            .bytes(stream.last.text), .text("max-deleted-entry-id"), .bytes(stream.deleted.text),
            .text("entries-added"), .integer(stream.gone + Int64(stream.count)),
            .text("recorded-first-entry-id"), .bytes((first?.id ?? .lowest).text),
        ]
        guard words.count > 3 else {
            return fields + [
                .text("groups"), .count(stream.groups.count), .text("first-entry"),
                first?.reply ?? .null, .text("last-entry"), last?.reply ?? .null,
            ]
        }
        var limit = 10
        guard try words.option(3) == "FULL" else { throw .syntax }
        if words.count > 4 {
            guard words.count == 6, try words.option(4) == "COUNT" else { throw .syntax }
            limit = try words.count(5)
        }
        if limit <= 0 { limit = .max }
        var groups: [OperationReply] = []
        for group in stream.groups { groups.append(try describe(group, of: stream, limit: limit)) }
        return fields + [
            .text("entries"), .array(try stream.entries(limit: limit).map(\.reply)),
            .text("groups"), .array(groups),
        ]
    }

    /// Returns the `entries-read` counter of a consumer group. It is null if unknown, for example
    /// after unread entries were deleted.
    private static func read(
        by group: StreamValue.Group, of stream: StreamValue
    ) throws(OperationError) -> OperationReply {
        guard group.last > .lowest, stream.deleted <= group.last else { return .null }
        return .integer(
            stream.gone + Int64(stream.count - (try stream.count(after: group.last))))
    }

    private static func describe(
        _ group: StreamValue.Group, of stream: StreamValue, limit: Int
    ) throws(OperationError) -> OperationReply {
        let pending = group.pending.prefix(limit).map { pending in
            OperationReply.array([
                .bytes(pending.id.text), .bytes(pending.reader), .integer(pending.time),
                .integer(pending.count),
            ])
        }
        let readers = group.readers.map { reader in
            let given = group.pending.filter { $0.reader == reader.name }
            let pending = given.prefix(limit).map { pending in
                OperationReply.array([
                    .bytes(pending.id.text), .integer(pending.time), .integer(pending.count),
                ])
            }
            return OperationReply.map([
                .text("name"), .bytes(reader.name), .text("seen-time"), .integer(reader.seen),
                .text("active-time"), .integer(reader.seen), .text("pel-count"),
                .count(given.count), .text("pending"), .array(pending),
            ])
        }
        return .map([
            .text("name"), .bytes(group.name), .text("last-delivered-id"), .bytes(group.last.text),
            .text("entries-read"), try read(by: group, of: stream), .text("lag"),
            .count(try stream.count(after: group.last)), .text("pel-count"),
            .count(group.pending.count), .text("pending"), .array(pending), .text("consumers"),
            .array(readers),
        ])
    }
}
