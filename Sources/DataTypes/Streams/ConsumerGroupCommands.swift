import GrepvineDistCore

extension AtomicCommand {
    /// The commands on the pending entries list of a consumer group.
    static let consumerGroupCommands: [CommandDefinition] = [
        .writes(
            "xack", -4, "stream",
            "Acknowledges entries, removing them from a consumer group's pending entries list.",
            traits: [.fast, .removes], access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var stream = try StreamValue(value)
            let name = try arguments.copy(1)
            let acknowledged = try arguments.copies(from: 2).map(entryID)
            guard let position = stream.groups.firstIndex(where: { $0.name == name }) else {
                return .count(0)
            }
            let count = try stream.updatePending(inGroup: position, removing: acknowledged)
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .reads(
            "xpending", -3, "stream",
            "Returns the pending entries list of a consumer group, or a summary of it.",
            traits: .nullArrayInSummary, pending),
        .writes(
            "xclaim", -6, "stream", "Transfers pending entries to another consumer of the group.",
            traits: .fast, claim),
        .writes(
            "xautoclaim", -6, "stream",
            "Transfers pending entries that have been idle for a minimum time to a consumer.",
            traits: .fast, autoClaim),
    ]

    /// Returns the index of a consumer group in the stream. Throws NOGROUP if it does not exist.
    static func groupIndex(
        _ name: [UInt8], of stream: StreamValue, _ command: String
    ) throws(CommandFailure) -> Int {
        guard let position = stream.groups.firstIndex(where: { $0.name == name }) else {
            let name = String(decoding: name.prefix(64), as: UTF8.self)
            throw .error("NOGROUP No such key or consumer group '\(name)' in '\(command)'")
        }
        return position
    }

    /// Implements `XPENDING key GROUP [[IDLE MILLISECONDS] START END COUNT [CONSUMER]]`.
    private static let pending: Handler = { (value, arguments, context) throws(CommandFailure) in
        let stream = try StreamValue(value)
        let position = try groupIndex(arguments.copy(1), of: stream, arguments.name)
        guard arguments.count > 2 else { return try summary(ofGroup: position, in: stream) }
        var index = 2
        var idle: Int64 = 0
        if try arguments.option(index) == "IDLE" {
            idle = try arguments.integer(index + 1)
            index += 2
        }
        let range = try StreamIDRange(arguments.copy(index), arguments.copy(index + 1))
        let limit = max(0, try arguments.count(index + 2))
        let consumer = arguments.count > index + 3 ? try arguments.copy(index + 3) : nil
        guard arguments.count <= index + 4 else { throw .syntax }
        let now = context.now.milliseconds
        let found = try stream.pendingEntries(
            inGroup: position, of: consumer, from: range.first, through: range.last, limit: limit
        ) { idle <= 0 || now - $0.deliveryTime >= idle }
        try requireFitsInReply(found)
        return .array(
            found.map { entry in
                .array([
                    .bytes(entry.id.text), .bytes(entry.consumer),
                    .integer(max(0, now - entry.deliveryTime)), .integer(entry.deliveryCount),
                ])
            })
    }

    /// Throws if a reply that lists the pending entries could exceed the size of a network frame.
    static func requireFitsInReply(_ entries: [PendingEntry]) throws(CommandFailure) {
        let bytes = entries.reduce(0) { $0 + $1.consumer.count + 64 }
        guard bytes > StreamValue.maxRangeSize else { return }
        throw .error(
            "ERR the pending entries take \(bytes) bytes, the limit is"
                + " \(StreamValue.maxRangeSize); request fewer")
    }

    /// Returns the reply of XPENDING without a range.
    private static func summary(
        ofGroup position: Int, in stream: StreamValue
    ) throws(CommandFailure) -> CommandReply {
        let group = stream.groups[position]
        var loaded = LoadedChunks(stream.loadedChunks.known)
        guard let (first, last) = try group.pending.bounds(&loaded) else {
            return .array([.integer(0), .null, .null, .null])
        }
        let consumers = group.consumers.all.filter { $0.pendingCount > 0 }
        return .array([
            .count(group.pending.count), .bytes(first.text), .bytes(last.text),
            .array(consumers.map { .array([.bytes($0.name), .text("\($0.pendingCount)")]) }),
        ])
    }

    /// Implements `XCLAIM key GROUP CONSUMER MIN-IDLE ID… [(IDLE | TIME | RETRYCOUNT) N] [LASTID
    /// ID] [FORCE] [JUSTID]`.
    private static let claim: Handler = { (value, arguments, context) throws(CommandFailure) in
        var stream = try StreamValue(value)
        let position = try groupIndex(arguments.copy(1), of: stream, arguments.name)
        let consumer = try arguments.copy(2)
        let idle = try arguments.integer(3)
        let now = context.now.milliseconds
        var index = 4
        var ids: [StreamID] = []
        while index < arguments.count, let id = StreamID(try arguments.copy(index)) {
            ids.append(id)
            index += 1
        }
        var time: Int64 = now
        var count: Int64? = nil
        var isForced = false
        var isJustID = false
        var reader = OptionReader(arguments, from: index)
        while let option = try reader.next() {
            switch option {
            case "FORCE": isForced = true
            case "JUSTID": isJustID = true
            case "IDLE": time = now - StreamValue.clamped(try reader.integer())
            case "TIME": time = try reader.integer()
            case "RETRYCOUNT": count = try reader.integer()
            case "LASTID":
                stream.groups[position].lastDeliveredID = max(
                    stream.groups[position].lastDeliveredID, try entryID(reader.bytes()))
            default: throw invalidEntryID
            }
        }
        stream.groups[position].markSeen(consumer, at: now)
        let sorted: [StreamID] = ids.sorted()
        let entries: [StreamValue.Entry?] = try stream.entries(withIDs: sorted)
        var loaded = LoadedChunks(stream.loadedChunks.known)
        var pending = try stream.groups[position].pending.entries(withIDs: sorted, &loaded)
        var claimed: [StreamValue.Entry] = []
        var deletedIDs: [StreamID] = []
        var delivered: [PendingEntry] = []
        for id in ids {
            let rank: Int = sorted.indices.partitionPoint { sorted[$0] < id }
            guard let entry = entries[rank] else {
                deletedIDs.append(id)
                continue
            }
            guard pending[rank].map({ now - $0.deliveryTime >= idle }) ?? isForced else { continue }
            let deliveries = (pending[rank]?.deliveryCount ?? 0) + (isJustID ? 0 : 1)
            let delivery: PendingEntry = PendingEntry(
                id, to: consumer, at: time < 0 ? now : min(time, now), count: count ?? deliveries)
            pending[rank] = delivery
            delivered.append(delivery)
            claimed.append(entry)
        }
        try stream.updatePending(inGroup: position, removing: deletedIDs, adding: delivered)
        stream.store(in: &value)
        return .array(claimed.map { isJustID ? .bytes($0.id.text) : $0.reply })
    }

    /// Implements `XAUTOCLAIM key GROUP CONSUMER MIN-IDLE START [COUNT N] [JUSTID]`. The reply has
    /// the next cursor, the claimed entries, and the IDs of pending entries that were deleted from
    /// the stream. As in Redis, one call examines at most ten times COUNT pending entries.
    private static let autoClaim: Handler = { (value, arguments, context) throws(CommandFailure) in
        var stream = try StreamValue(value)
        let position = try groupIndex(arguments.copy(1), of: stream, arguments.name)
        let consumer = try arguments.copy(2)
        let idle = try arguments.integer(3)
        let range = try StreamIDRange(arguments.copy(4), Array("+".utf8))
        var limit = 100
        var isJustID = false
        var reader = OptionReader(arguments, from: 5)
        while let option = try reader.next() {
            switch option {
            case "COUNT":
                limit = try reader.count()
                guard limit > 0 else { throw .error("ERR COUNT must be > 0") }
            case "JUSTID": isJustID = true
            default: throw .syntax
            }
        }
        let now = context.now.milliseconds
        stream.groups[position].markSeen(consumer, at: now)
        let attempts = 10 * min(limit, .max / 20)
        let candidates = try stream.pendingEntries(
            inGroup: position, from: range.first, limit: attempts + 1)
        let old = candidates.prefix(attempts).filter { now - $0.deliveryTime >= idle }.prefix(limit)
        var claimed: [StreamValue.Entry] = []
        var deletedIDs: [StreamID] = []
        var delivered: [PendingEntry] = []
        for (pending, entry) in try stream.entries(of: Array(old)) {
            guard let entry else {
                deletedIDs.append(pending.id)
                continue
            }
            let count = pending.deliveryCount + (isJustID ? 0 : 1)
            delivered.append(PendingEntry(pending.id, to: consumer, at: now, count: count))
            claimed.append(entry)
        }
        try stream.updatePending(inGroup: position, removing: deletedIDs, adding: delivered)
        stream.store(in: &value)
        let examined = (old.count == limit ? old.last : candidates.prefix(attempts).last)?.id
        let next = candidates.first { $0.id > examined ?? .highest }?.id ?? .lowest
        return .array([
            .bytes(next.text), .array(claimed.map { isJustID ? .bytes($0.id.text) : $0.reply }),
            .array(deletedIDs.map { .bytes($0.text) }),
        ])
    }
}
