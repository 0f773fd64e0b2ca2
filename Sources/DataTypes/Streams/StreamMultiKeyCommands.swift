import GrepvineDistCore

/// The XREAD, XREADGROUP, XGROUP and XINFO commands. A consumer group delivers each entry to one of
/// its consumers.
extension TransactionContext {
    static let streamCommands: [CommandDefinition] = [
        .multiKey(
            "xread", -4, (0, 0, 0), "stream",
            "Returns the entries after the given IDs from one or more streams, optionally"
                + " blocking.", movable: .afterStreams, write: false,
            blocking: .blockOption, traits: .returnsSelection
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let options = try ReadOptions(arguments, hasGroup: false)
            try transaction.prepare(options.keys.map { GrepvineKey($0) })
            // Resolve `$` on the first attempt only, so that retries of a blocked XREAD see the
            // entries added since.
            var ids = options.ids
            for (index, key) in options.keys.enumerated() {
                let stream = try StreamValue(try transaction.parsed(key))
                switch ids[index] {
                case [UInt8(ascii: "$")]: ids[index] = stream.lastID.text
                case [UInt8(ascii: "+")]:
                    ids[index] = try (stream.latest?.id.previous ?? stream.lastID).text
                default: break
                }
            }
            transaction.rewrittenCommand = ArgumentVector(
                arguments.all.dropLast(ids.count).map { Array($0) } + ids)
            var replies: [CommandReply] = []
            for (key, name) in zip(options.keys, ids) {
                let stream = try StreamValue(try transaction.parsed(key))
                let found = try stream.entries(
                    after: try AtomicCommand.entryID(name), limit: options.limit)
                if !found.isEmpty { replies += [.bytes(key), .array(found.map(\.reply))] }
            }
            return replies.isEmpty ? .null : .streams(replies)
        },
        .multiKey(
            "xreadgroup", -7, (0, 0, 0), "stream",
            "Delivers new or pending stream entries to a consumer of a group, optionally"
                + " blocking.",
            movable: .afterStreams, blocking: .blockOption, readGroup),
        .multiKey(
            "xgroup", -2, (2, 2, 1), "stream",
            "Creates, changes and deletes consumer groups and their consumers.",
            access: (.write, .write),
            subcommands: [
                Subcommands("create createconsumer delconsumer destroy setid", [.write, .stream])
            ], manageGroup),
        .multiKey(
            "xinfo", -2, (2, 2, 1), "stream",
            "Returns information about a stream, its consumer groups or their consumers.",
            write: false, subcommands: [Subcommands("consumers groups stream", [.read, .stream])],
            describe),
    ]

    /// The arguments of XREAD and XREADGROUP: `[GROUP NAME CONSUMER] [COUNT N] [BLOCK MILLISECONDS]
    /// [NOACK] STREAMS KEY… ID…`.
    private struct ReadOptions {
        let keys: [[UInt8]]
        let ids: [[UInt8]]
        var limit = Int.max
        var isNoAck = false
        var group: (name: [UInt8], consumer: [UInt8])?

        init(_ arguments: CommandArguments, hasGroup: Bool) throws(CommandFailure) {
            var reader = OptionReader(arguments, from: 1)
            while case let option = try reader.keyword(), option != "STREAMS" {
                switch option {
                case "COUNT":
                    let count = try reader.count()
                    limit = count > 0 ? count : .max
                case "BLOCK":
                    guard try reader.integer() >= 0 else { throw .error("ERR timeout is negative") }
                case "GROUP" where hasGroup: group = (try reader.bytes(), try reader.bytes())
                case "NOACK" where hasGroup: isNoAck = true
                default: throw .syntax
                }
            }
            let rest = arguments.copies(from: reader.index)
            guard !rest.isEmpty, rest.count % 2 == 0 else {
                throw .error(
                    "ERR Unbalanced '\(arguments.name)' list of streams: for each stream key an"
                        + " ID, '+', or '$' must be specified.")
            }
            keys = Array(rest.prefix(rest.count / 2))
            ids = Array(rest.suffix(rest.count / 2))
        }
    }

    private static let readGroup: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let options = try ReadOptions(arguments, hasGroup: true)
        guard let (group, consumer) = options.group else { throw .syntax }
        try transaction.prepare(options.keys.map { GrepvineKey($0) })
        let now = transaction.context.now.milliseconds
        var replies: [CommandReply] = []
        for (key, name) in zip(options.keys, options.ids) {
            var value = try transaction.parsed(key)
            var stream = try StreamValue(value)
            let position = try AtomicCommand.groupIndex(group, of: stream, arguments.name)
            var hasDelivered = false
            if name != [UInt8(ascii: ">")] {
                // An explicit ID reads the consumer's own pending entries again.
                let entries = try redeliver(
                    after: try AtomicCommand.entryID(name), limit: options.limit, to: consumer,
                    inGroup: position, of: &stream, at: now)
                hasDelivered = !entries.isEmpty
                replies += [.bytes(key), .array(entries)]
            } else {
                let found = try stream.entries(
                    after: stream.groups[position].lastDeliveredID, limit: options.limit)
                if let last = found.last {
                    replies += [.bytes(key), .array(found.map(\.reply))]
                    stream.groups[position].lastDeliveredID = last.id
                    stream.groups[position].markSeen(consumer, at: now)
                    if !options.isNoAck {
                        let delivered = found.map { PendingEntry($0.id, to: consumer, at: now) }
                        try stream.updatePending(inGroup: position, adding: delivered)
                    }
                    hasDelivered = true
                }
            }
            // Update the seen time even without new entries, so that a polling consumer does not
            // look dead.
            let isSeenAgain = stream.groups[position].markSeen(consumer, at: now, every: 10_000)
            guard hasDelivered || isSeenAgain else { continue }
            stream.store(in: &value)
            try transaction.set(key, to: value)
        }
        return replies.isEmpty ? .null : .streams(replies)
    }

    /// Delivers a consumer's own pending entries again, and returns them. An entry that was deleted
    /// from the stream has null in place of its fields.
    private static func redeliver(
        after id: StreamID, limit: Int, to consumer: [UInt8], inGroup group: Int,
        of stream: inout StreamValue, at now: Int64
    ) throws(CommandFailure) -> [CommandReply] {
        guard let first = id.next else { return [] }
        let pending = try stream.pendingEntries(
            inGroup: group, of: consumer, from: first, limit: limit)
        try AtomicCommand.requireFitsInReply(pending)
        var replies: [CommandReply] = []
        var delivered: [PendingEntry] = []
        for (old, entry) in try stream.entries(of: pending) {
            replies.append(entry?.reply ?? .array([.bytes(old.id.text), .null]))
            guard entry != nil else { continue }
            delivered.append(
                PendingEntry(old.id, to: consumer, at: now, count: old.deliveryCount + 1))
        }
        try stream.updatePending(inGroup: group, adding: delivered)
        return replies
    }

    /// Validates the options of XGROUP CREATE and SETID, and returns whether MKSTREAM is among
    /// them. ENTRIESREAD is ignored, because that count is derived from the last delivered ID.
    private static func parseGroupOptions(
        of subcommand: String, _ arguments: CommandArguments
    ) throws(CommandFailure) -> Bool {
        guard subcommand == "CREATE" || subcommand == "SETID" else { return false }
        var createsStream = false
        var reader = OptionReader(arguments, from: 5)
        while let option = try reader.next() {
            switch option {
            case "MKSTREAM" where subcommand == "CREATE": createsStream = true
            case "ENTRIESREAD":
                guard try reader.integer() >= -1 else {
                    throw .error("ERR value for ENTRIESREAD must be positive or -1")
                }
            default: throw .syntax
            }
        }
        return createsStream
    }

    private static let manageGroup: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let subcommand = try arguments.option(1)
        let key = try arguments.copy(2)
        let name = try arguments.copy(3)
        var value = try transaction.parsed(key)
        let createsStream = try parseGroupOptions(of: subcommand, arguments)
        guard value != nil || createsStream else {
            throw .error(
                "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may"
                    + " want to use the MKSTREAM option to create an empty stream automatically.")
        }
        var stream = try StreamValue(value)
        let reply: CommandReply
        switch subcommand {
        case "CREATE":
            let last =
                try arguments.copy(4) == [UInt8(ascii: "$")]
                ? stream.lastID : AtomicCommand.entryID(arguments.copy(4))
            guard !stream.groups.contains(where: { $0.name == name }) else {
                throw .error("BUSYGROUP Consumer Group name already exists")
            }
            stream.groups.append(ConsumerGroup(name: name, lastDeliveredID: last))
            reply = .ok
        case "SETID":
            let position = try AtomicCommand.groupIndex(name, of: stream, arguments.name)
            stream.groups[position].lastDeliveredID =
                try arguments.copy(4) == [UInt8(ascii: "$")]
                ? stream.lastID : AtomicCommand.entryID(arguments.copy(4))
            reply = .ok
        case "DESTROY":
            let before = stream.groups.count
            stream.groups.removeAll { $0.name == name }
            reply = .count(before - stream.groups.count)
        case "CREATECONSUMER":
            let position = try AtomicCommand.groupIndex(name, of: stream, arguments.name)
            let consumer = try arguments.copy(4)
            let isNew = stream.groups[position].consumers[consumer] == nil
            if isNew {
                stream.groups[position].markSeen(consumer, at: transaction.context.now.milliseconds)
            }
            reply = .flag(isNew)
        case "DELCONSUMER":
            let position = try AtomicCommand.groupIndex(name, of: stream, arguments.name)
            let consumer = try arguments.copy(4)
            let ids = try stream.pendingEntries(inGroup: position, of: consumer).map(\.id)
            reply = .count(try stream.updatePending(inGroup: position, removing: ids))
            stream.groups[position].consumers[consumer] = nil
        default: throw .error("ERR unknown subcommand '\(subcommand)' of XGROUP")
        }
        stream.store(in: &value)
        try transaction.set(key, to: value)
        return reply
    }

    private static let describe: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let subcommand = try arguments.option(1)
        guard let value = try transaction.parsed(try arguments.copy(2)) else {
            throw .error("ERR no such key")
        }
        let stream = try StreamValue(value)
        let now = transaction.context.now.milliseconds
        switch subcommand {
        case "STREAM": return .map(try describe(stream, arguments))
        case "GROUPS":
            let groups = try stream.groups.map { group throws(CommandFailure) in
                CommandReply.map([
                    .text("name"), .bytes(group.name),
                    .text("consumers"), .count(group.consumers.count),
                    .text("pending"), .count(group.pending.count),
                    .text("last-delivered-id"), .bytes(group.lastDeliveredID.text),
                    .text("entries-read"), try entriesRead(by: group, of: stream),
                    .text("lag"), .count(try stream.count(after: group.lastDeliveredID)),
                ])
            }
            return .array(groups)
        case "CONSUMERS":
            let group = stream.groups[
                try AtomicCommand.groupIndex(arguments.copy(3), of: stream, arguments.name)]
            return .array(
                group.consumers.all.map { consumer in
                    let idle = CommandReply.integer(max(0, now - consumer.seenTime))
                    return .map([
                        .text("name"), .bytes(consumer.name), .text("pending"),
                        .count(consumer.pendingCount), .text("idle"),
                        idle, .text("inactive"), idle,
                    ])
                })
        default: throw .error("ERR unknown subcommand '\(subcommand)' of XINFO")
        }
    }

    /// Implements `XINFO STREAM KEY [FULL [COUNT N]]`.
    private static func describe(
        _ stream: StreamValue, _ arguments: CommandArguments
    ) throws(CommandFailure) -> [CommandReply] {
        // Streams have no radix tree here, so the radix tree fields are derived from the number of
        // chunks.
        let blocks = stream.chunkIndex.chunks.count + (stream.lines.isEmpty ? 0 : 1)
        let first = try stream.earliest
        let last = try stream.latest
        let fields: [CommandReply] = [
            .text("length"), .count(stream.count), .text("radix-tree-keys"), .count(blocks),
            .text("radix-tree-nodes"), .count(blocks + 1), .text("last-generated-id"),
            .bytes(stream.lastID.text), .text("max-deleted-entry-id"),
            .bytes(stream.maxDeletedID.text),
            .text("entries-added"), .integer(stream.removedCount + Int64(stream.count)),
            .text("recorded-first-entry-id"), .bytes((first?.id ?? .lowest).text),
        ]
        guard arguments.count > 3 else {
            return fields + [
                .text("groups"), .count(stream.groups.count), .text("first-entry"),
                first?.reply ?? .null, .text("last-entry"), last?.reply ?? .null,
            ]
        }
        var limit = 10
        guard try arguments.option(3) == "FULL" else { throw .syntax }
        if arguments.count > 4 {
            guard arguments.count == 6, try arguments.option(4) == "COUNT" else { throw .syntax }
            limit = try arguments.count(5)
        }
        if limit <= 0 { limit = .max }
        let groups = try stream.groups.indices.map { position throws(CommandFailure) in
            try describe(groupAt: position, of: stream, limit: limit)
        }
        return fields + [
            .text("entries"), .array(try stream.entries(limit: limit).map(\.reply)),
            .text("groups"), .array(groups),
        ]
    }

    /// Returns the `entries-read` counter of a consumer group. It is null if unknown, for example
    /// after unread entries were deleted.
    private static func entriesRead(
        by group: ConsumerGroup, of stream: StreamValue
    ) throws(CommandFailure) -> CommandReply {
        guard group.lastDeliveredID > .lowest, stream.maxDeletedID <= group.lastDeliveredID else {
            return .null
        }
        return .integer(
            stream.removedCount
                + Int64(stream.count - (try stream.count(after: group.lastDeliveredID))))
    }

    private static func describe(
        groupAt position: Int, of stream: StreamValue, limit: Int
    ) throws(CommandFailure) -> CommandReply {
        let group = stream.groups[position]
        let oldest = try stream.pendingEntries(inGroup: position, limit: limit)
        try AtomicCommand.requireFitsInReply(oldest)
        let pending = oldest.map { pending in
            CommandReply.array([
                .bytes(pending.id.text), .bytes(pending.consumer), .integer(pending.deliveryTime),
                .integer(pending.deliveryCount),
            ])
        }
        let consumers = try group.consumers.all.map { consumer throws(CommandFailure) in
            let delivered = try stream.pendingEntries(
                inGroup: position, of: consumer.name, limit: limit)
            let pending = delivered.map { pending in
                CommandReply.array([
                    .bytes(pending.id.text), .integer(pending.deliveryTime),
                    .integer(pending.deliveryCount),
                ])
            }
            return CommandReply.map([
                .text("name"), .bytes(consumer.name), .text("seen-time"),
                .integer(consumer.seenTime),
                .text("active-time"), .integer(consumer.seenTime), .text("pel-count"),
                .count(consumer.pendingCount), .text("pending"), .array(pending),
            ])
        }
        return .map([
            .text("name"), .bytes(group.name), .text("last-delivered-id"),
            .bytes(group.lastDeliveredID.text),
            .text("entries-read"), try entriesRead(by: group, of: stream), .text("lag"),
            .count(try stream.count(after: group.lastDeliveredID)), .text("pel-count"),
            .count(group.pending.count), .text("pending"), .array(pending), .text("consumers"),
            .array(consumers),
        ])
    }
}
