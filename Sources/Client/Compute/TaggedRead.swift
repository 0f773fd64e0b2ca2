import GrepvineDistCore
import GrepvineTransport

/// The read of a key and its tags in one round trip, to which an invalidated value is absent. Only
/// calls of `getOrCompute` that have begun with equal reads share a flight.
struct TaggedRead: Hashable, Sendable {
    let key: GrepvineKey
    let tags: TagSet
    let options: KeyOperations.ReadOptions
    private let tagOptions: KeyOperations.ReadOptions

    init(
        _ key: GrepvineKey, _ tags: TagSet, _ options: KeyOperations.ReadOptions,
        _ client: GrepvineClient
    ) {
        self.key = key
        self.tags = tags
        self.options = options
        let level = tags.isEmpty ? nil : options.level ?? client.tagLevel(for: [key])
        tagOptions = KeyOperations.ReadOptions(level: level)
    }

    /// Returns the near cache's answer, or nil if the read must go to the cluster.
    func cachedEntry(in client: GrepvineClient) throws -> StoredEntry?? {
        guard client.nearCache != nil else { return nil }
        let operations = KeyOperations(client)
        guard let cached = try operations.cachedEntry(of: key, options) else { return nil }
        guard let entry = cached else { return .some(nil) }
        var generations: [GrepvineVersion] = []
        for key in tags.keys {
            guard let tag = try operations.cachedEntry(of: key, tagOptions) else { return nil }
            generations.append(tag?.version ?? .zero)
        }
        return .some(entry.isCurrent(for: TagSet.stamp(of: generations)) ? entry : nil)
    }

    /// Reads the key from the cluster.
    ///
    /// - Parameter failsFast: Whether the read fails at once during an outage.
    @inline(__always)
    func entry(in client: GrepvineClient, timeout: Duration?, failsFast: Bool = false)
        async throws -> StoredEntry?
    {
        try Task.checkCancellation()
        let calls = try makeCalls(client, timeout: timeout, failsFast: failsFast)
        // All reads are submitted before one is awaited, so that they share frames.
        try await client.submitOnceStarted(calls.value.call)
        for tag in calls.tags { try await client.submitOnceStarted(tag.read.call) }
        await client.waitUntilComplete(calls.value.call)
        for tag in calls.tags { await client.waitUntilComplete(tag.read.call) }
        return try calls.takeEntry()
    }

    @inline(never)
    private func makeCalls(_ client: GrepvineClient, timeout: Duration?, failsFast: Bool) throws
        -> Calls
    {
        var operations = KeyOperations(client)
        operations.timeout = timeout
        var calls = Calls(value: try operations.readCall(key, options))
        calls.value.call.failsFast = failsFast
        for (index, key) in tags.keys.enumerated() {
            let cached = try operations.cachedEntry(of: key, tagOptions)
            calls.generations.append(cached??.version ?? .zero)
            guard cached == nil else { continue }
            let read = try operations.readCall(key, tagOptions)
            read.call.failsFast = failsFast
            calls.tags.append((index, read))
        }
        return calls
    }

    /// The reads of the value, and of the tags that the near cache does not have.
    private struct Calls {
        let value: TypedCall<StoredEntry?>
        var tags: [(index: Int, read: TypedCall<StoredEntry?>)] = []
        /// The generations that the near cache has, and zero for the others.
        var generations: [GrepvineVersion] = []

        @inline(never)
        func takeEntry() throws -> StoredEntry? {
            let entry = try value.takeOutput()
            var generations = generations
            for (index, read) in tags {
                generations[index] = try read.takeOutput()?.version ?? .zero
            }
            return entry?.isCurrent(for: TagSet.stamp(of: generations)) == true ? entry : nil
        }
    }
}

/// The reads of a keyspace, which do not return invalidated values (rule C7).
extension KeyOperations {
    @inline(__always)
    func currentEntry(of key: GrepvineKey, _ tags: TagSet, atLeast: GrepvineVersion? = nil)
        async throws -> StoredEntry?
    {
        guard tags.isEmpty else { return try await taggedEntry(of: key, tags, atLeast: atLeast) }
        let entry = try await entry(of: key, atLeast: atLeast)
        return entry?.isCurrent(for: TagSet.none) == true ? entry : nil
    }

    private func taggedEntry(of key: GrepvineKey, _ tags: TagSet, atLeast: GrepvineVersion?)
        async throws -> StoredEntry?
    {
        let read = TaggedRead(key, tags, readOptions(for: key, atLeast: atLeast), client)
        let entry =
            if let cached = try read.cachedEntry(in: client) {
                cached
            } else {
                try await client.observe(.get) {
                    try await read.entry(in: client, timeout: timeout)
                }
            }
        if let entry { session?.record(entry.version, of: key) }
        return entry
    }

    func currentEntries(of keys: [GrepvineKey], _ tags: TagSet) async throws
        -> [GrepvineKey: StoredEntry]
    {
        guard !tags.isEmpty, !keys.isEmpty else {
            return try await entries(of: keys).filter { $0.value.isCurrent(for: TagSet.none) }
        }
        let all = try await entries(of: keys + tags.keys, defaultLevel: client.tagLevel(for: keys))
        let stamp = tags.stamp(in: all)
        // A tag has no stamp itself, so this also drops the entries of the tags.
        let current = all.filter { $0.value.isCurrent(for: stamp) }
        for (key, entry) in current { session?.record(entry.version, of: key) }
        return current
    }
}
