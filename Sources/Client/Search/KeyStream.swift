import GrepvineDistCore

/// The IDs of the keys that a query finds. The query's output must be keys.
struct KeyStream<Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let keyspace: GrepvineKeyspace<Value>
    /// The remaining pages; nil after the last one or an error.
    private var pager: KeyPager?
    private var page: ArraySlice<GrepvineKey> = []

    init(_ keyspace: GrepvineKeyspace<Value>, _ query: GrepQuery) {
        var query = query
        query.maxReplyBytes = 16 << 20
        (self.keyspace, pager) = (keyspace, KeyPager(query))
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws -> GrepvineKey? {
        do {
            while page.isEmpty {
                guard var pager, !pager.isFinished else { return nil }
                page = try await keyspace.client.observe(.keys) { [keyspace] in
                    let keys = try await pager.next(keyspace.operations)
                    try pager.gaps.throwIfIncomplete()
                    return keys[...]
                }
                self.pager = pager
            }
            try Task.checkCancellation()
            return keyspace.droppingPrefix(of: page.removeFirst())
        } catch {
            (pager, page) = (nil, [])
            throw error
        }
    }
}

/// The IDs and values that match a query.
struct ValueStream<Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let keyspace: GrepvineKeyspace<Value>
    private var ids: KeyStream<Value>
    private var remaining: Int
    private var page: ArraySlice<(GrepvineKey, StoredEntry)> = []

    private static var pageSize: Int { 128 }

    init(_ keyspace: GrepvineKeyspace<Value>, _ query: GrepQuery) {
        var search = query
        if search.output != .keysWithoutMatch { search.output = .keys }
        (self.keyspace, ids) = (keyspace, KeyStream(keyspace, search))
        // A negative limit is left to the search, which refuses it.
        remaining = query.limit.flatMap { $0 < 0 ? nil : $0 } ?? .max
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws
        -> (id: GrepvineKey, value: Value)?
    {
        do {
            while page.isEmpty {
                var keys: [GrepvineKey] = []
                while keys.count < Swift.min(Self.pageSize, remaining),
                    let id = try await ids.next(isolation: actor)
                {
                    keys.append(keyspace.key(for: id))
                }
                guard !keys.isEmpty else { return nil }
                let entries = try await keyspace.operations.entries(of: keys)
                page = keys.compactMap { key in entries[key].map { (key, $0) } }[...]
                remaining -= page.count
            }
            let (key, entry) = page.removeFirst()
            return (keyspace.droppingPrefix(of: key), try keyspace.codec.value(of: entry, at: key))
        } catch {
            (remaining, page) = (0, [])
            throw error
        }
    }
}
