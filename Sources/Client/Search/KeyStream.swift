import GrepvineDistCore

/// The IDs of the keys that a query finds. The query's output must be keys.
struct KeyStream<ID: GrepvineID, Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let keyspace: GrepvineKeyspace<ID, Value>
    /// The remaining pages; nil after the last one or an error.
    private var pager: KeyPager?
    private var page: ArraySlice<ID> = []

    init(_ keyspace: GrepvineKeyspace<ID, Value>, _ query: GrepQuery) {
        var query = query
        query.maxReplyBytes = 16 << 20
        self.keyspace = keyspace
        pager = KeyPager(query)
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws -> ID? {
        do {
            while page.isEmpty {
                guard var pager, !pager.isFinished else { return nil }
                page = try await keyspace.client.observe(.keys) { [keyspace] in
                    let keys = try await pager.next(keyspace.operations)
                    try pager.gaps.throwIfIncomplete()
                    let visible = keys.filter { HiddenName(hitKey: $0) == nil }
                    return visible.compactMap(keyspace.id(of:))[...]
                }
                self.pager = pager
            }
            try Task.checkCancellation()
            return page.removeFirst()
        } catch {
            pager = nil
            page = []
            throw error
        }
    }
}

/// The IDs and values that match a query.
struct ValueStream<ID: GrepvineID, Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable
{
    private let keyspace: GrepvineKeyspace<ID, Value>
    private var ids: KeyStream<ID, Value>
    private var remaining: Int
    private var page: ArraySlice<(id: ID, key: GrepvineKey, entry: StoredEntry)> = []

    private static var pageSize: Int { 128 }

    init(_ keyspace: GrepvineKeyspace<ID, Value>, _ query: GrepQuery) {
        var search = query
        if search.output != .keysWithoutMatch { search.output = .keys }
        self.keyspace = keyspace
        ids = KeyStream(keyspace, search)
        // A negative limit is left to the search, which refuses it.
        remaining = query.limit.flatMap { $0 < 0 ? nil : $0 } ?? .max
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws
        -> (id: ID, value: Value)?
    {
        do {
            while page.isEmpty {
                var keys: [(id: ID, key: GrepvineKey)] = []
                while keys.count < Swift.min(Self.pageSize, remaining),
                    let id = try await ids.next(isolation: actor)
                {
                    keys.append((id, keyspace.key(for: id)))
                }
                guard !keys.isEmpty else { return nil }
                let entries = try await keyspace.operations.currentEntries(
                    of: keys.map(\.key))
                page = keys.compactMap { id, key in entries[key].map { (id, key, $0) } }[...]
                remaining -= page.count
            }
            let (id, key, entry) = page.removeFirst()
            return (id, try keyspace.codec.value(of: entry, at: key))
        } catch {
            remaining = 0
            page = []
            throw error
        }
    }
}
