public import GrepvineDistCore
import GrepvineTransport

/// Reading and deleting whatever matches a query.
extension GrepvineClient {
    /// Returns the keys that match a query, with their values decoded from JSON.
    ///
    /// The keys are found first, and their values are read as iteration needs them. A value that
    /// is replaced in between is returned although it may no longer match.
    ///
    /// - Parameters:
    ///   - query: The search. Its `limit` is the largest number of values.
    ///   - type: The type to decode.
    /// - Returns: The keys and values in the query's order. Iteration throws the failure of a
    ///   search or a typed read, also if a partition cannot be searched.
    public func values<Value: Decodable & Sendable>(matching query: GrepQuery, as type: Value.Type)
        -> some AsyncSequence<(key: GrepvineKey, value: Value), any Error> & Sendable
    {
        ValueStream(self, query) { (key: $0, value: $1 as Value) }
    }

    /// Deletes all keys that match a query, like `grepvine grep --delete`.
    ///
    /// The nodes do the work as a job, and the call waits for it. Cancellation cancels the job. A
    /// key that is written after the call has begun stays. See <doc:Grep>.
    ///
    /// - Parameter query: The search, without limits, a cursor or an empty alternative. An empty
    ///   pattern needs another condition, such as a key prefix or a JSON path.
    /// - Returns: The number of deleted keys.
    /// - Throws: `badRequest` for an unsuitable query. Any other failure is not definite: some keys
    ///   may have been deleted, and `badValue` means that the search could not read some values.
    @discardableResult
    public func delete(matching query: GrepQuery) async throws -> Int {
        // With an ID of its own, the client can repeat the request after a lost reply.
        let id = String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16)
        return try await observe(.deleteMatching) {
            var job: Job
            do {
                job = try await self.job(.create(.grep(GrepJob(query, .delete)), id: id)).job
                var repliedAt = SystemClock.instant()
                while !job.isFinished {
                    try await Task.sleep(for: .milliseconds(100))
                    do throws(GrepvineFailure) {
                        job = try await self.job(.show(id)).job
                        repliedAt = SystemClock.instant()
                    } catch {
                        let silence = SystemClock.instant() - repliedAt
                        if error.isRetryable, silence < configuration.grepTimeout { continue }
                        throw GrepvineFailure(error.code, cause: error.cause, outcome: .partial)
                    }
                }
            } catch  where Task.isCancelled {
                _ = try? await Task { try await jobs(.cancel(id)) }.value
                throw CancellationError()
            } catch let failure as GrepvineFailure
                where failure.code == .timedOut || failure.code == .disconnected
            {
                throw GrepvineFailure(failure.code, cause: failure.cause, outcome: .partial)
            }
            if let failure = job.shortfall { throw failure }
            return job.counts.applied
        }
    }

    /// Deletes all keys that begin with a prefix. Keys that are created meanwhile may stay.
    ///
    /// - Parameter prefix: The first bytes of the keys, which must not be empty.
    /// - Returns: The number of deleted keys.
    /// - Throws: The failure of a listing or a delete, after which some keys may have been deleted.
    @discardableResult
    public func delete(withPrefix prefix: some GrepvineKeyConvertible) async throws -> Int {
        guard !prefix.grepvineKey.bytes.isEmpty else {
            throw GrepvineFailure(.badRequest, "the prefix is empty; nothing was sent")
        }
        var query = GrepQuery.listingKeys(withPrefix: prefix.grepvineKey.bytes)
        (query.consistency, query.maxReplyBytes) = (.quorum, 16 << 20)
        var pager = KeyPager(query)
        return try await observe(.deleteMatching) {
            var count = 0
            do {
                while !pager.isFinished {
                    let result = try await delete(try await pager.next(self))
                    count += result.receipts.values.count(where: \.existed)
                    try result.throwIfFailed()
                    try pager.gaps.checkComplete()
                }
            } catch let failure as GrepvineFailure where count > 0 {
                throw GrepvineFailure(failure.code, cause: failure.cause, outcome: .partial)
            }
            return count
        }
    }
}

extension Job {
    /// Why a finished deletion may have left keys that match; nil if it has not.
    fileprivate var shortfall: GrepvineFailure? {
        let (code, cause): (GrepvineFailure.Code, String)
        if state != .completed {
            let detail = errors.last.map { ": \($0.message)" } ?? ""
            (code, cause) = (.unavailable, "job \(id) has ended as \(state.rawValue)\(detail)")
        } else if counts.rejected > 0 {
            (code, cause) = (.permissionDenied, "\(counts.rejected) keys could not be deleted")
        } else if counts.unreadable > 0 {
            (code, cause) = (.badValue, "\(counts.unreadable) values could not be searched")
        } else {
            return nil
        }
        return GrepvineFailure(code, cause: cause, outcome: .partial)
    }
}

/// A sequence with one element for each value that matches a query.
struct ValueStream<Value: Decodable & Sendable, Element>: AsyncSequence, AsyncIteratorProtocol,
    Sendable
{
    private let client: GrepvineClient
    private let level: GrepvineConsistency?
    private let element: @Sendable (GrepvineKey, Value) throws(GrepvineFailure) -> Element
    private var keys: KeyStream<GrepvineKey>
    private var remaining: Int
    private var page: ArraySlice<(GrepvineKey, GrepvineEntry)> = []

    private static var pageSize: Int { 128 }

    init(
        _ client: GrepvineClient, _ query: GrepQuery,
        element: @escaping @Sendable (GrepvineKey, Value) throws(GrepvineFailure) -> Element
    ) {
        var search = query
        if search.output != .keysWithoutMatch { search.output = .keys }
        (self.client, self.element) = (client, element)
        // A negative limit is left to the search, which refuses it.
        remaining = query.limit.flatMap { $0 < 0 ? nil : $0 } ?? .max
        level = query.consistency == .quorum ? .quorum : nil
        keys = KeyStream(client, search, query.consistency, nil) { $0 }
    }

    func makeAsyncIterator() -> Self { self }

    mutating func next(isolation actor: isolated (any Actor)?) async throws -> Element? {
        do {
            while page.isEmpty {
                var next: [GrepvineKey] = []
                while next.count < Swift.min(Self.pageSize, remaining),
                    let key = try await keys.next(isolation: actor)
                {
                    next.append(key)
                }
                guard !next.isEmpty else { return nil }
                let entries = try await client.get(next, consistency: level)
                page = next.compactMap { key in entries[key].map { (key, $0) } }[...]
                remaining -= page.count
            }
            let (key, entry) = page.removeFirst()
            return try element(key, try client.decodeJSON(entry, of: key, as: Value.self))
        } catch {
            (remaining, page) = (0, [])
            throw error
        }
    }
}
