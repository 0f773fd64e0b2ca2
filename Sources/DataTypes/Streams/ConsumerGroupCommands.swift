import GrepvineDistCore

extension AtomicCommand {
    /// The commands on the pending entries list of a consumer group.
    static let consumerGroupCommands: [CommandDefinition] = [
        .writes(
            "xack", -4, "stream",
            "Acknowledges entries, removing them from a consumer group's pending entries list."
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var stream = try StreamValue(value)
            let name = try arguments[1]
            var acknowledged: Set<StreamID> = []
            for argument in arguments.rest(2) { acknowledged.insert(try entryID(argument)) }
            guard let position = stream.groups.firstIndex(where: { $0.name == name }) else {
                return .count(0)
            }
            let before = stream.groups[position].pending.count
            stream.groups[position].pending.removeAll { acknowledged.contains($0.id) }
            let count = before - stream.groups[position].pending.count
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .reads(
            "xpending", -3, "stream",
            "Returns the pending entries list of a consumer group, or a summary of it.", pending),
        .writes(
            "xclaim", -6, "stream", "Transfers pending entries to another consumer of the group.",
            claim),
        .writes(
            "xautoclaim", -6, "stream",
            "Transfers pending entries that have been idle for a minimum time to a consumer.",
            autoClaim),
    ]

    /// Returns the index of a consumer group in the stream. Throws NOGROUP if it does not exist.
    static func groupIndex(
        _ name: [UInt8], of stream: StreamValue, _ command: String
    ) throws(CommandFailure) -> Int {
        guard let position = stream.groups.firstIndex(where: { $0.name == name }) else {
            let name = String(decoding: name.prefix(64), as: UTF8.self)
            throw CommandFailure(
                text: "NOGROUP No such key or consumer group '\(name)' in '\(command)'")
        }
        return position
    }

    /// Implements `XPENDING key GROUP [[IDLE MILLISECONDS] START END COUNT [CONSUMER]]`.
    private static let pending: Handler = { (value, arguments, context) throws(CommandFailure) in
        let stream = try StreamValue(value)
        let groupIndex = stream.groups[try groupIndex(arguments[1], of: stream, arguments.name)]
        guard arguments.count > 2 else {
            guard let first = groupIndex.pending.first, let last = groupIndex.pending.last else {
                return .array([.integer(0), .null, .null, .null])
            }
            let counts = Dictionary(
                groupIndex.pending.map { ($0.consumer, 1) }, uniquingKeysWith: +)
            let consumers = counts.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            return .array([
                .count(groupIndex.pending.count), .bytes(first.id.text), .bytes(last.id.text),
                .array(consumers.map { .array([.bytes($0.key), .text("\($0.value)")]) }),
            ])
        }
        var index = 2
        var idle: Int64 = 0
        if try arguments.option(index) == "IDLE" {
            idle = try arguments.integer(index + 1)
            index += 2
        }
        let range = try StreamIDRange(arguments[index], arguments[index + 1])
        let limit = max(0, try arguments.count(index + 2))
        let consumer = arguments.count > index + 3 ? try arguments[index + 3] : nil
        guard arguments.count <= index + 4 else { throw .syntax }
        let now = context.now.milliseconds
        let found = groupIndex.pending.filter { entry in
            range.contains(entry.id) && now - entry.deliveryTime >= idle
                && consumer ?? entry.consumer == entry.consumer
        }
        return .array(
            found.prefix(limit).map { entry in
                .array([
                    .bytes(entry.id.text), .bytes(entry.consumer),
                    .integer(max(0, now - entry.deliveryTime)), .integer(entry.deliveryCount),
                ])
            })
    }

    /// Implements `XCLAIM key GROUP CONSUMER MIN-IDLE ID… [(IDLE | TIME | RETRYCOUNT) N] [LASTID
    /// ID] [FORCE] [JUSTID]`.
    private static let claim: Handler = { (value, arguments, context) throws(CommandFailure) in
        var stream = try StreamValue(value)
        let position = try groupIndex(arguments[1], of: stream, arguments.name)
        let (consumer, idle) = (try arguments[2], try arguments.integer(3))
        let now = context.now.milliseconds
        var index = 4
        var ids: [StreamID] = []
        while index < arguments.count, let id = StreamID(try arguments[index]) {
            ids.append(id)
            index += 1
        }
        var (time, count): (Int64, Int64?) = (now, nil)
        var (isForced, isJustID) = (false, false)
        while index < arguments.count {
            switch try arguments.option(index) {
            case "FORCE": isForced = true
            case "JUSTID": isJustID = true
            case "IDLE":
                index += 1
                time = now - StreamValue.clamped(try arguments.integer(index))
            case "TIME":
                index += 1
                time = try arguments.integer(index)
            case "RETRYCOUNT":
                index += 1
                count = try arguments.integer(index)
            case "LASTID":
                index += 1
                stream.groups[position].lastDeliveredID = max(
                    stream.groups[position].lastDeliveredID, try entryID(arguments[index]))
            default: throw invalidEntryID
            }
            index += 1
        }
        stream.groups[position].markSeen(consumer, at: now)
        try stream.prepare(ids)
        var claimed: [StreamValue.Entry] = []
        for id in ids {
            let old = stream.groups[position].pending.first { $0.id == id }
            guard let entry = try stream.entry(id) else {
                stream.groups[position].pending.removeAll { $0.id == id }
                continue
            }
            guard old.map({ now - $0.deliveryTime >= idle }) ?? isForced else { continue }
            let deliveries = (old?.deliveryCount ?? 0) + (isJustID ? 0 : 1)
            stream.groups[position].deliver(
                id, to: consumer, at: time < 0 ? now : min(time, now), count: count ?? deliveries)
            claimed.append(entry)
        }
        stream.store(in: &value)
        return .array(claimed.map { isJustID ? .bytes($0.id.text) : $0.reply })
    }

    /// Implements `XAUTOCLAIM key GROUP CONSUMER MIN-IDLE START [COUNT N] [JUSTID]`. The reply has
    /// the next cursor, the claimed entries, and the IDs of pending entries that were deleted from
    /// the stream.
    private static let autoClaim: Handler = { (value, arguments, context) throws(CommandFailure) in
        var stream = try StreamValue(value)
        let position = try groupIndex(arguments[1], of: stream, arguments.name)
        let (consumer, idle) = (try arguments[2], try arguments.integer(3))
        let range = try StreamIDRange(arguments[4], Array("+".utf8))
        var (limit, isJustID) = (100, false)
        var index = 5
        while index < arguments.count {
            switch try arguments.option(index) {
            case "COUNT":
                index += 1
                limit = try arguments.count(index)
                guard limit > 0 else { throw CommandFailure(text: "ERR COUNT must be > 0") }
            case "JUSTID": isJustID = true
            default: throw .syntax
            }
            index += 1
        }
        let now = context.now.milliseconds
        stream.groups[position].markSeen(consumer, at: now)
        let old = stream.groups[position].pending.filter {
            range.contains($0.id) && now - $0.deliveryTime >= idle
        }
        var (claimed, deletedIDs): ([StreamValue.Entry], [StreamID]) = ([], [])
        try stream.prepare(old.prefix(limit).map(\.id))
        for pending in old.prefix(limit) {
            guard let entry = try stream.entry(pending.id) else {
                deletedIDs.append(pending.id)
                stream.groups[position].pending.removeAll { $0.id == pending.id }
                continue
            }
            stream.groups[position].deliver(
                pending.id, to: consumer, at: now, count: pending.deliveryCount + (isJustID ? 0 : 1)
            )
            claimed.append(entry)
        }
        stream.store(in: &value)
        let next = old.count > limit ? old[limit].id : .lowest
        return .array([
            .bytes(next.text), .array(claimed.map { isJustID ? .bytes($0.id.text) : $0.reply }),
            .array(deletedIDs.map { .bytes($0.text) }),
        ])
    }
}
