import GrepvineDistCore
import GrepvineTransport

/// The read of a key and the check of its tags. Only calls of `getOrCompute` that have begun with
/// equal reads share a flight.
struct TaggedRead: Hashable, Sendable {
    let key: GrepvineKey
    /// The tags that the value probably has, which are read in the same round trip.
    let tags: TagSet
    let options: KeyOperations.ReadOptions

    /// Returns the near cache's answer, or nil if the key or a tag must be read from the cluster.
    func cachedEntry(_ operations: KeyOperations) throws -> CheckedEntry?? {
        guard let cached = try operations.cachedEntry(of: key, options) else { return nil }
        guard let entry = cached else { return .some(nil) }
        guard let checked = operations.checkedInCache(entry) else { return nil }
        return checked
    }

    /// Reads the key from the cluster. A chunked collection is not reassembled.
    ///
    /// - Parameter failsFast: Whether the read fails at once during an outage.
    func entry(_ operations: KeyOperations, failsFast: Bool = false) async throws -> CheckedEntry? {
        try Task.checkCancellation()
        let client = operations.client
        let usesCache = operations.isCached(key, options)
        let value = try operations.readCall(key, options)
        let quorum = KeyOperations.ReadOptions(level: .quorum)
        let tagReads = usesCache ? [] : try tags.keys.map { try operations.readCall($0, quorum) }
        // All reads are submitted before one is awaited, so that they share frames.
        for read in [value] + tagReads {
            read.call.failsFast = failsFast
            try await client.submitOnceStarted(read.call)
        }
        await client.waitUntilComplete(value.call)
        for read in tagReads { await client.waitUntilComplete(read.call) }
        guard let stored = try value.takeOutput() else { return nil }
        var known: Generations = [:]
        for (tag, read) in zip(tags.keys, tagReads) {
            known[tag] = try read.takeOutput()?.version
        }
        return try await operations.checked([(key, stored)], known: known, usesCache: usesCache)[0]
    }
}

/// The reads of a keyspace, to which an invalidated value is absent (rule C7).
extension KeyOperations {
    /// - Parameter tags: The tags that the value probably has. They do not affect the result.
    @inline(__always)
    func currentEntry(of key: GrepvineKey, expecting tags: TagSet, atLeast: GrepvineVersion? = nil)
        async throws -> StoredEntry?
    {
        let operations = started()
        guard tags.isEmpty else {
            return try await operations.checkedEntry(of: key, tags, atLeast: atLeast)?.current
        }
        guard let entry = try await entry(of: key, atLeast: atLeast) else { return nil }
        return entry.needsNoCheck ? entry : try await operations.current([key: entry])[key]
    }

    /// Reads a key and checks its value.
    func checkedEntry(of key: GrepvineKey, _ tags: TagSet, atLeast: GrepvineVersion? = nil)
        async throws -> CheckedEntry?
    {
        let options = readOptions(for: key, atLeast: atLeast)
        let read = TaggedRead(key: key, tags: tags, options: options)
        var found = try read.cachedEntry(self)
        if found == nil { found = try await client.observe(.get) { try await read.entry(self) } }
        guard let checked = found ?? nil else { return nil }
        session?.record(checked.entry.version, of: key)
        guard checked.entry.contentType.isChunked else { return checked }
        guard let whole = try await reassembled(checked.entry, of: key, options.level) else {
            return nil
        }
        return try await self.checked([(key, whole)])[0]
    }

    /// Reads a key for a write that depends on it: at QUORUM, and never from the near cache.
    func latestEntry(of key: GrepvineKey, _ tags: TagSet) async throws -> CheckedEntry? {
        try await TaggedRead(key: key, tags: tags, options: ReadOptions(level: .quorum)).entry(self)
    }

    /// Reads several keys, and returns the valid values without their headers.
    func currentEntries(of keys: [GrepvineKey]) async throws -> [GrepvineKey: StoredEntry] {
        let operations = started()
        return try await operations.current(try await operations.entries(of: keys))
    }
}
