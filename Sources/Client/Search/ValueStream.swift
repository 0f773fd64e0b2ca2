import GrepvineDistCore

/// The IDs and values that match a query.
struct ValueStream<ID: GrepvineID, Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable
{
    private let keyspace: GrepvineKeyspace<ID, Value>
    private let query: GrepQuery
    private var listing: HitListing?
    private var remaining: Int
    private var values: ArraySlice<(id: ID, value: Value)> = []
    /// The first value that could not be decoded, which is reported after the others.
    private var failure: GrepvineError?

    init(_ keyspace: GrepvineKeyspace<ID, Value>, _ query: GrepQuery) {
        var search = query
        if search.output != .keysWithoutMatch { search.output = .keys }
        // A limit that small would take a search for each few invalidated values.
        search.limit = query.limit.map { $0 < 0 ? $0 : Swift.max($0, SearchMatch.batchSize) }
        self.keyspace = keyspace
        self.query = search
        // A negative limit is left to the search, which refuses it.
        remaining = query.limit.flatMap { $0 < 0 ? nil : $0 } ?? .max
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws
        -> (id: ID, value: Value)?
    {
        do {
            while values.isEmpty, remaining > 0 {
                try await keyspace.client.observe(.keys) { try await fetch() }
            }
            guard !values.isEmpty else {
                if let failure = failure.take() { throw failure }
                return nil
            }
            try Task.checkCancellation()
            return values.removeFirst()
        } catch {
            remaining = 0
            values = []
            failure = nil
            throw error
        }
    }

    private func open() async throws -> HitListing {
        let operations = keyspace.operations.started()
        return HitListing(try await operations.hidingTags(query), operations)
    }

    private mutating func fetch() async throws {
        var listing = if let listing = listing.take() { listing } else { try await open() }
        let hits = try await listing.next(upTo: SearchMatch.batchSize)
        self.listing = listing
        let listed = hits.filter { keyspace.isID($0.key) }
        for match in try await listing.operations.matches(among: listed) where remaining > 0 {
            guard let (id, value) = try await keyspace.value(of: match, listing.operations) else {
                continue
            }
            switch value {
            case .success(let value):
                values.append((id, value))
                remaining -= 1
            case .failure(let error): failure = failure ?? error
            }
        }
        if listing.isFinished { remaining = 0 }
    }
}
