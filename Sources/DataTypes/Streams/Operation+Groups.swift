import GrepvineDistCore

extension Operation {
    /// The commands on the pending entries list of a consumer group.
    static let groups: [OperationCommand] = [
        .writes("xack", -4, "stream", "Acknowledges entries, removing them from a consumer group's pending entries list.") {
            (value, words, _) throws(OperationError) in
            var stream = try StreamValue(value)
            let name = try words[1]
            var done: Set<EntryID> = []
            for word in words.rest(2) { done.insert(try entryID(word)) }
            guard let place = stream.groups.firstIndex(where: { $0.name == name }) else {
                return .count(0)
            }
            let before = stream.groups[place].pending.count
            stream.groups[place].pending.removeAll { done.contains($0.id) }
            let count = before - stream.groups[place].pending.count
            if count > 0 { stream.store(in: &value) }
            return .count(count)
        },
        .reads(
            "xpending", -3, "stream", "Returns the pending entries list of a consumer group, or a summary of it.", pending),
        .writes(
            "xclaim", -6, "stream", "Transfers pending entries to another consumer of the group.",
            claim),
        .writes(
            "xautoclaim", -6, "stream", "Transfers pending entries that have been idle for a minimum time to a consumer.",
            claimOld),
    ]

    /// Returns the index of a consumer group in the stream. Throws NOGROUP if it does not exist.
    static func group(
        _ name: [UInt8], of stream: StreamValue, _ command: String
    ) throws(OperationError) -> Int {
        guard let place = stream.groups.firstIndex(where: { $0.name == name }) else {
            let name = String(decoding: name.prefix(64), as: UTF8.self)
            throw OperationError(
                text: "NOGROUP No such key or consumer group '\(name)' in '\(command)'")
        }
        return place
    }

    /// Implements `XPENDING key GROUP [[IDLE MILLISECONDS] START END COUNT [CONSUMER]]`.
    private static let pending: Function = { (value, words, context) throws(OperationError) in
        let stream = try StreamValue(value)
        let group = stream.groups[try group(words[1], of: stream, words.name)]
        guard words.count > 2 else {
            guard let first = group.pending.first, let last = group.pending.last else {
                return .array([.integer(0), .null, .null, .null])
            }
            let counts = Dictionary(group.pending.map { ($0.reader, 1) }, uniquingKeysWith: +)
            let readers = counts.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            return .array([
                .count(group.pending.count), .bytes(first.id.text), .bytes(last.id.text),
                .array(readers.map { .array([.bytes($0.key), .text("\($0.value)")]) }),
            ])
        }
        var index = 2
        var idle: Int64 = 0
        if try words.option(index) == "IDLE" {
            idle = try words.integer(index + 1)
            index += 2
        }
        let range = try EntryRange(words[index], words[index + 1])
        let limit = max(0, try words.count(index + 2))
        let reader = words.count > index + 3 ? try words[index + 3] : nil
        guard words.count <= index + 4 else { throw .syntax }
        let now = context.now.milliseconds
        let found = group.pending.filter { entry in
            range.contains(entry.id) && now - entry.time >= idle
                && reader ?? entry.reader == entry.reader
        }
        return .array(
            found.prefix(limit).map { entry in
                .array([
                    .bytes(entry.id.text), .bytes(entry.reader),
                    .integer(max(0, now - entry.time)), .integer(entry.count),
                ])
            })
    }

    /// Implements `XCLAIM key GROUP CONSUMER MIN-IDLE ID… [(IDLE | TIME | RETRYCOUNT) N] [LASTID
    /// ID] [FORCE] [JUSTID]`.
    private static let claim: Function = { (value, words, context) throws(OperationError) in
        var stream = try StreamValue(value)
        let place = try group(words[1], of: stream, words.name)
        let (reader, idle) = (try words[2], try words.integer(3))
        let now = context.now.milliseconds
        var index = 4
        var ids: [EntryID] = []
        while index < words.count, let id = EntryID(try words[index]) {
            ids.append(id)
            index += 1
        }
        var (time, count): (Int64, Int64?) = (now, nil)
        var (isForced, wantsNames) = (false, false)
        while index < words.count {
            switch try words.option(index) {
            case "FORCE": isForced = true
            case "JUSTID": wantsNames = true
            case "IDLE":
                index += 1
                time = now - StreamValue.bounded(try words.integer(index))
            case "TIME":
                index += 1
                time = try words.integer(index)
            case "RETRYCOUNT":
                index += 1
                count = try words.integer(index)
            case "LASTID":
                index += 1
                stream.groups[place].last = max(
                    stream.groups[place].last, try entryID(words[index]))
            default: throw invalidEntryID
            }
            index += 1
        }
        stream.groups[place].note(reader, at: now)
        try stream.prepare(ids)
        var given: [StreamValue.Entry] = []
        for id in ids {
            let old = stream.groups[place].pending.first { $0.id == id }
            guard let entry = try stream.entry(id) else {
                stream.groups[place].pending.removeAll { $0.id == id }
                continue
            }
            guard old.map({ now - $0.time >= idle }) ?? isForced else { continue }
            let again = (old?.count ?? 0) + (wantsNames ? 0 : 1)
            stream.groups[place].give(
                id, to: reader, at: time < 0 ? now : min(time, now), count: count ?? again)
            given.append(entry)
        }
        stream.store(in: &value)
        return .array(given.map { wantsNames ? .bytes($0.id.text) : $0.reply })
    }

    /// Implements `XAUTOCLAIM key GROUP CONSUMER MIN-IDLE START [COUNT N] [JUSTID]`. The reply has
    /// the next cursor, the claimed entries, and the IDs of pending entries that were deleted from
    /// the stream.
    private static let claimOld: Function = { (value, words, context) throws(OperationError) in
        var stream = try StreamValue(value)
        let place = try group(words[1], of: stream, words.name)
        let (reader, idle) = (try words[2], try words.integer(3))
        let range = try EntryRange(words[4], Array("+".utf8))
        var (limit, wantsNames) = (100, false)
        var index = 5
        while index < words.count {
            switch try words.option(index) {
            case "COUNT":
                index += 1
                limit = try words.count(index)
                guard limit > 0 else { throw OperationError(text: "ERR COUNT must be > 0") }
            case "JUSTID": wantsNames = true
            default: throw .syntax
            }
            index += 1
        }
        let now = context.now.milliseconds
        stream.groups[place].note(reader, at: now)
        let old = stream.groups[place].pending.filter {
            range.contains($0.id) && now - $0.time >= idle
        }
        var (given, gone): ([StreamValue.Entry], [EntryID]) = ([], [])
        try stream.prepare(old.prefix(limit).map(\.id))
        for pending in old.prefix(limit) {
            guard let entry = try stream.entry(pending.id) else {
                gone.append(pending.id)
                stream.groups[place].pending.removeAll { $0.id == pending.id }
                continue
            }
            stream.groups[place].give(
                pending.id, to: reader, at: now, count: pending.count + (wantsNames ? 0 : 1))
            given.append(entry)
        }
        stream.store(in: &value)
        let next = old.count > limit ? old[limit].id : .lowest
        return .array([
            .bytes(next.text), .array(given.map { wantsNames ? .bytes($0.id.text) : $0.reply }),
            .array(gone.map { .bytes($0.text) }),
        ])
    }
}
