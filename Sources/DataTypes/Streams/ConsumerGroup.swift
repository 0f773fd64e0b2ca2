/// A consumer group of a stream, with its consumers and its pending entries list.
struct ConsumerGroup: Equatable, Sendable {
    let name: [UInt8]
    /// The ID of the newest entry delivered to any consumer of the group.
    var lastDeliveredID: StreamID
    var consumers: ConsumerTable = ConsumerTable()
    var pending = PendingEntryList()

    /// Updates a consumer's seen time, creating the consumer if needed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64) {
        consumers.update(consumer) { $0.seenTime = time }
        consumers.mergeIfLarge()
    }

    /// Updates a consumer's seen time at most once per `interval` milliseconds. Returns false if
    /// nothing changed.
    mutating func markSeen(_ consumer: [UInt8], at time: Int64, every interval: Int64) -> Bool {
        guard consumers[consumer].map({ time - $0.seenTime >= interval }) ?? true else {
            return false
        }
        markSeen(consumer, at: time)
        return true
    }

    /// Updates the consumers' counts and ranges after a change to the pending entries list.
    fileprivate mutating func count(added: [PendingEntry], removed: [PendingEntry]) {
        for entry in removed {
            consumers.update(entry.consumer) { consumer in
                consumer.pendingCount = max(0, consumer.pendingCount - 1)
                if consumer.pendingCount == 0 { consumer.pendingRange = nil }
            }
        }
        for entry in added {
            consumers.update(entry.consumer) { consumer in
                let range = consumer.pendingRange ?? entry.id...entry.id
                consumer.pendingCount += 1
                consumer.pendingRange =
                    min(range.lowerBound, entry.id)...max(range.upperBound, entry.id)
            }
        }
        consumers.mergeIfLarge()
    }
}

// MARK: Encoding

extension ConsumerGroup {
    /// The encoded group without its pending entries. The first line has the name, the last
    /// delivered ID and, if the pending entries list has chunks, its `lastChunkedID`. The lines of
    /// the `ConsumerTable` follow.
    var text: [UInt8] {
        var ids = lastDeliveredID.text
        if !pending.chunkIndex.chunks.isEmpty { ids += [Self.space] + pending.lastChunkedID.text }
        return CollectionTextCodec.line(CollectionElement(name, ids)) + consumers.text
    }

    private static let space = UInt8(ascii: " ")

    /// Decodes a group. Its consumers may be stored in any order. Only 0.1.0 stored the pending
    /// entries here, one on each further line.
    init?(_ text: [UInt8]) {
        let end: Int = CollectionTextCodec.end(ofFirst: 1, in: text)
        let first: CollectionElement = CollectionTextCodec.element(text[..<end])
        let ids = (first.value ?? []).split(separator: Self.space).map { StreamID($0) }
        guard let lastDeliveredID = ids.first ?? nil else { return nil }
        self.init(name: first.name, lastDeliveredID: lastDeliveredID)
        if ids.count > 1 { pending.lastChunkedID = ids[1] ?? .lowest }
        let lines: [UInt8] = Array(text[end...])
        if let table = ConsumerTable(sortedLines: lines) {
            consumers = table
            return
        }
        let elements: [CollectionElement] = CollectionTextCodec.decode(lines)
        let stored: [ConsumerTable.Consumer] =
            elements
            .filter { $0.name.first == ConsumerTable.Consumer.mark }
            .map(ConsumerTable.Consumer.init)
        for consumer in stored { consumers[consumer.name] = consumer }
        let entries: [PendingEntry] =
            stored.count < elements.count ? elements.compactMap { PendingEntry($0) } : []
        for entry in entries { entry.write(to: &pending.lines) }
        count(added: entries, removed: [])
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
            guard let owner = groups[group].consumers[consumer], let range = owner.pendingRange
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

    /// Pairs pending entries with the stream's entries, which may have been deleted.
    func entries(of pending: [PendingEntry]) throws(CommandFailure) -> [(PendingEntry, Entry?)] {
        // A client can store pending entries that are out of order.
        let sorted: [PendingEntry] = pending.sorted { $0.id < $1.id }
        return Array(zip(sorted, try entries(withIDs: sorted.map(\.id))))
    }

    /// Removes pending entries, and then adds or replaces others. Returns the number of entries
    /// that were removed or replaced.
    @discardableResult
    mutating func updatePending(
        inGroup group: Int, removing ids: [StreamID] = [], adding entries: [PendingEntry] = []
    ) throws(CommandFailure) -> Int {
        let all: [PendingEntryList.Change] = ids.map { ($0, nil) } + entries.map { ($0.id, $0) }
        var changes: [PendingEntryList.Change] = []
        // The sort is stable, so the last change of an ID stays.
        for change in all.sorted(by: { $0.id < $1.id }) {
            if changes.last?.id == change.id { changes.removeLast() }
            changes.append(change)
        }
        var loaded = LoadedChunks(loadedChunks.known)
        let replaced = try groups[group].pending.apply(changes, &loaded)
        groups[group].count(added: changes.compactMap { $0.entry }, removed: replaced)
        // A stream gets its first chunks when it is written, which fails if its key is too long.
        if hasChunks { try groups[group].pending.flushIfNeeded(&loaded) }
        return replaced.count
    }
}
