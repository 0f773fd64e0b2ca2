public import GrepvineDistCore

extension GrepvineClient {
    /// Lists the keys that begin with a prefix, in the order of their bytes.
    ///
    /// The keys are fetched in pages as iteration needs them, so the listing is not a snapshot. It
    /// has each key at most once, and only keys that the client's user may read.
    ///
    ///     for try await key in client.keys(withPrefix: "users:") { print(key) }
    ///
    /// - Parameters:
    ///   - prefix: The first bytes of the keys. The default lists all keys.
    ///   - consistency: The replicas to read. With `quorum`, the listing reflects all writes that
    ///     were acknowledged at that level before it began. `one` is faster.
    ///   - timeout: The time limit for each page, or nil to continue while there is progress.
    /// - Returns: The keys. If a partition cannot be listed, iteration throws a failure such as
    ///   `unavailable` or `timedOut` instead of omitting its keys.
    public func keys(
        withPrefix prefix: some GrepvineKeyConvertible = "",
        consistency: GrepQuery.Consistency = .quorum, timeout: Duration? = nil
    ) -> some AsyncSequence<GrepvineKey, any Error> & Sendable {
        KeyStream(self, .listingKeys(withPrefix: prefix.grepvineKey.bytes), consistency, timeout) {
            $0
        }
    }
}

/// A sequence with one element for each key of a query whose output is keys.
struct KeyStream<Element>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let client: GrepvineClient
    private let timeout: Duration?
    private let element: @Sendable (GrepvineKey) throws(GrepvineFailure) -> Element
    /// The remaining pages; nil after the last one or an error.
    private var pager: KeyPager?
    private var page: ArraySlice<GrepvineKey> = []

    init(
        _ client: GrepvineClient, _ query: GrepQuery, _ consistency: GrepQuery.Consistency,
        _ timeout: Duration?,
        element: @escaping @Sendable (GrepvineKey) throws(GrepvineFailure) -> Element
    ) {
        var query = query
        query.consistency = consistency
        query.maxReplyBytes = 16 << 20
        (self.client, self.timeout, self.element) = (client, timeout, element)
        pager = KeyPager(query)
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws -> Element? {
        do {
            while page.isEmpty {
                guard var pager, !pager.isFinished else { return nil }
                page = try await client.observe(.keys) { [client, timeout] in
                    let keys = try await pager.next(client, timeout: timeout)
                    try pager.gaps.checkComplete()
                    return keys[...]
                }
                self.pager = pager
            }
            try Task.checkCancellation()
            return try element(page.removeFirst())
        } catch {
            (pager, page) = (nil, [])
            throw error
        }
    }
}
