import GrepvineDistCore

/// The IDs of the values that a listing finds.
struct IDStream<ID: GrepvineID, Value: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let keyspace: GrepvineKeyspace<ID, Value>
    private let query: GrepQuery
    private var listing: HitListing?
    private var isChecked = false
    private var isFinished = false
    private var ids: ArraySlice<ID> = []

    init(_ keyspace: GrepvineKeyspace<ID, Value>, _ query: GrepQuery) {
        self.keyspace = keyspace
        self.query = query
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws -> ID? {
        do {
            while ids.isEmpty {
                guard !isFinished else { return nil }
                try await keyspace.client.observe(.keys) { try await fetch() }
            }
            try Task.checkCancellation()
            return ids.removeFirst()
        } catch {
            isFinished = true
            ids = []
            throw error
        }
    }

    private mutating func fetch() async throws {
        var listing = listing ?? HitListing(query, keyspace.operations.started())
        let operations = listing.operations
        if self.listing.take() == nil {
            isChecked = try await keyspace.mayHaveTags(in: query, operations)
        }
        let hits = try await listing.next(upTo: isChecked ? SearchMatch.batchSize : .max)
        let listed = hits.filter { keyspace.isID($0.key) }
        let valid = isChecked ? try await operations.matches(among: listed).map(\.hit) : listed
        ids = valid.compactMap { keyspace.id(of: $0.key) }[...]
        isFinished = listing.isFinished
        self.listing = listing
    }
}
