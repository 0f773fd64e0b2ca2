/// A consumer group of a stream, with its consumers and its pending entries list.
struct ConsumerGroup: Equatable, Sendable {
    struct Consumer: Equatable, Sendable {
        let name: [UInt8]
        /// The time of the consumer's last recorded read or claim, as a Unix time in milliseconds.
        var seenTime: Int64
        var pendingCount = 0
        /// A range that contains the IDs of the consumer's pending entries, or nil if it has none.
        /// Acknowledging some of the entries does not narrow the range.
        var pendingRange: ClosedRange<StreamID>?
    }

    let name: [UInt8]
    /// The ID of the newest entry delivered to any consumer of the group.
    var lastDeliveredID: StreamID
    var consumers: [Consumer] = []
    var pending = PendingEntryList()

    /// Updates a consumer's seen time, creating the consumer if needed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64) {
        let index = indexCreating(consumer)
        consumers[index].seenTime = time
    }

    /// Updates a consumer's seen time at most once per `interval` milliseconds. Returns false if
    /// nothing changed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64, every interval: Int64) -> Bool {
        let seenTime = consumers.first { $0.name == consumer }?.seenTime
        guard seenTime.map({ time - $0 >= interval }) ?? true else { return false }
        markSeen(consumer, at: time)
        return true
    }

    private mutating func indexCreating(_ consumer: [UInt8]) -> Int {
        if let index = consumers.firstIndex(where: { $0.name == consumer }) { return index }
        consumers.append(Consumer(name: consumer, seenTime: 0))
        return consumers.count - 1
    }

    /// Updates the consumers' counts and ranges after a change to the pending entries list.
    fileprivate mutating func count(added: [PendingEntry], removed: [PendingEntry]) {
        for entry in removed {
            let index = indexCreating(entry.consumer)
            consumers[index].pendingCount = max(0, consumers[index].pendingCount - 1)
            if consumers[index].pendingCount == 0 { consumers[index].pendingRange = nil }
        }
        for entry in added {
            let index = indexCreating(entry.consumer)
            let range = consumers[index].pendingRange ?? entry.id...entry.id
            consumers[index].pendingCount += 1
            consumers[index].pendingRange =
                min(range.lowerBound, entry.id)...max(range.upperBound, entry.id)
        }
    }
}

// MARK: Encoding

extension ConsumerGroup {
    /// The encoded group without its pending entries. The first line has the name, the last
    /// delivered ID and, if the pending entries list has chunks, its `lastChunkedID`. Each consumer
    /// has a line with `@` and its name, its seen time, and the number and range of its pending
    /// entries.
    var text: [UInt8] {
        var ids = lastDeliveredID.text
        if !pending.chunkIndex.chunks.isEmpty { ids += [Self.space] + pending.lastChunkedID.text }
        let lines = consumers.map { consumer in
            var value = Array("\(consumer.seenTime)".utf8)
            if let range = consumer.pendingRange {
                value += " \(consumer.pendingCount) ".utf8
                value += range.lowerBound.text + [Self.space] + range.upperBound.text
            }
            return CollectionElement([UInt8(ascii: "@")] + consumer.name, value)
        }
        return CollectionTextCodec.encode([CollectionElement(name, ids)] + lines)
    }

    private static let space = UInt8(ascii: " ")

    /// Decodes a group. Only 0.1.0 stored the pending entries here, one on each further line.
    init?(_ text: [UInt8]) {
        let elements = CollectionTextCodec.decode(text)
        let ids = (elements.first?.value ?? []).split(separator: Self.space).map { StreamID($0) }
        guard let first = elements.first, let lastDeliveredID = ids.first ?? nil else { return nil }
        self.init(name: first.name, lastDeliveredID: lastDeliveredID)
        if ids.count > 1 { pending.lastChunkedID = ids[1] ?? .lowest }
        consumers = elements.dropFirst().filter { $0.name.first == UInt8(ascii: "@") }
            .map(Self.consumer)
        guard consumers.count < elements.count - 1 else { return }
        let entries = elements.dropFirst().compactMap { PendingEntry($0) }
        pending.lines = entries.flatMap(\.line)
        count(added: entries, removed: [])
    }

    private static func consumer(_ element: CollectionElement) -> Consumer {
        let columns = (element.value ?? []).split(separator: space).map { Array($0) }
        var consumer = Consumer(
            name: Array(element.name.dropFirst()),
            seenTime: StreamValue.clamped(Int64(decimal: columns.first ?? [])))
        if columns.count == 4, let first = StreamID(columns[2]), let last = StreamID(columns[3]) {
            consumer.pendingCount = Int(StreamValue.clamped(Int64(decimal: columns[1])))
            consumer.pendingRange = first...max(first, last)
        }
        return consumer
    }
}

/// Access to the pending entries of a consumer group, which is given by its index in `groups`.
extension StreamValue {
    /// Returns the first `limit` pending entries in an inclusive range of IDs that belong to
    /// `consumer`, if one is given, and satisfy `isIncluded`.
    func pendingEntries(
        inGroup group: Int, of consumer: [UInt8]? = nil, from first: StreamID = .lowest,
        through last: StreamID = .highest, limit: Int = .max,
        where isIncluded: (PendingEntry) -> Bool = { _ in true }
    ) throws(CommandFailure) -> [PendingEntry] {
        var first = first
        var last = last
        var limit = limit
        if let consumer {
            guard let owner = groups[group].consumers.first(where: { $0.name == consumer }),
                let range = owner.pendingRange
            else { return [] }
            first = max(first, range.lowerBound)
            last = min(last, range.upperBound)
            limit = min(limit, owner.pendingCount)
        }
        guard first <= last else { return [] }
        var loaded = LoadedChunks(loadedChunks.known)
        return try groups[group].pending.entries(in: first...last, limit: limit, &loaded) {
            consumer ?? $0.consumer == $0.consumer && isIncluded($0)
        }
    }

    /// Removes pending entries, and then adds or replaces others. Returns the number of entries
    /// that were removed or replaced.
    @discardableResult
    mutating func updatePending(
        inGroup group: Int, removing ids: [StreamID] = [], adding entries: [PendingEntry] = []
    ) throws(CommandFailure) -> Int {
        var byID: [StreamID: PendingEntryList.Change] = [:]
        for id in ids { byID[id] = (id, nil) }
        for entry in entries { byID[entry.id] = (entry.id, entry) }
        let changes = byID.values.sorted { $0.id < $1.id }
        var loaded = LoadedChunks(loadedChunks.known)
        let replaced = try groups[group].pending.apply(changes, &loaded)
        groups[group].count(added: changes.compactMap { $0.entry }, removed: replaced)
        // A stream gets its first chunks when it is written, which fails if its key is too long.
        if hasChunks { try groups[group].pending.flushIfNeeded(&loaded) }
        return replaced.count
    }
}
