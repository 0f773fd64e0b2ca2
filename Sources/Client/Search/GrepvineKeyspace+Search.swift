public import GrepvineDistCore
import GrepvineTransport

/// Searching, listing and deleting whatever matches.
extension GrepvineKeyspace {
    /// Searches the values of the keyspace in the whole cluster, and streams the hits in the query's
    /// order.
    ///
    /// Nothing is sent until iteration starts. Leaving the loop early stops the search on every
    /// node. Check the summary's `isComplete`: partitions and values that could not be searched are
    /// reported there.
    ///
    ///     for try await event in client.strings.grep(GrepQuery("error|warning")) {
    ///         switch event {
    ///         case .hit(let document): print(document.key, document.matchingLines)
    ///         case .summary(let summary): print(summary.isComplete)
    ///         @unknown default: break
    ///         }
    ///     }
    ///
    /// The search has the consistency level of the keyspace's reads. The keyspace's timeout
    /// limits the whole search; without one, the search goes on while it makes progress. With a
    /// session, it uses only replicas that have the newest 10,000 versions that the session has
    /// seen, and is incomplete if none catches up in time.
    ///
    /// - Parameter query: The pattern and options. Its `keyPrefix`, its globs and a pattern for the
    ///   target `keys` apply to IDs. Hits have complete keys; see ``id(of:)``.
    /// - Returns: A stream of hits followed by one summary. Iterating it throws errors such as
    ///   `badPattern`, `badCursor`, `unreachable` or `disconnected`.
    public func grep(_ query: GrepQuery) -> GrepStream { operations.grep(confined(query)) }

    /// Lists the IDs in the order of their bytes.
    ///
    /// The IDs are fetched in pages as iteration needs them, so the listing is not a snapshot. It
    /// has each ID at most once, and only those that the client's user may read. Unless the level is
    /// `one`, it reflects all writes that a quorum had acknowledged before it began. A key for which
    /// ``id(of:)`` returns nil is not listed.
    ///
    ///     for try await id in users.ids() { print(id) }
    ///
    /// - Parameter prefix: The first bytes of the IDs. The default lists all.
    /// - Returns: The IDs. If a partition cannot be listed, iteration throws an error such as
    ///   `unavailable` or `timedOut` instead of omitting its keys.
    public func ids(prefix: some GrepvineBytesConvertible = "")
        -> some AsyncSequence<ID, any Error> & Sendable
    {
        KeyStream(self, listing(prefix))
    }

    /// Returns the values that match a query, as ``grep(_:)`` finds them, with their IDs.
    ///
    /// The keys are found first, and their values are read as iteration needs them. A value that
    /// is replaced in between is returned although it may no longer match.
    ///
    /// - Parameter query: The search. Its `limit` is the largest number of values.
    /// - Returns: The values in the query's order. Iteration throws the error of a search or a
    ///   read, also if a partition cannot be searched.
    public func values(matching query: GrepQuery)
        -> some AsyncSequence<(id: ID, value: Value), any Error> & Sendable
    {
        ValueStream(self, confined(query))
    }

    /// Deletes all documents that match a query, like `grepvine grep --delete`. A collection that
    /// holds many documents, such as a list, loses only the elements that match.
    ///
    /// The nodes do the work as a job, and the call waits for it whatever the timeout. Cancellation
    /// cancels the job. A document that is being written is deleted too. See <doc:Grep>.
    ///
    /// Like ``grep(_:)``, it covers every key with the keyspace's prefix, even one that is no `ID`.
    ///
    /// - Parameter query: The search, without limits, a cursor or an empty alternative. An empty
    ///   pattern needs another condition in the query, such as a key prefix or a JSON path.
    /// - Returns: The number of deleted documents.
    /// - Throws: `badRequest` for an unsuitable query. If an error's `isDefinite` is false, some
    ///   documents may have been deleted and others may remain. `permissionDenied` and `conflict`
    ///   then name keys that keep a match, and `badValue` means that some values were unreadable.
    @discardableResult
    public func delete(matching query: GrepQuery) async throws -> Int {
        // The nodes would take the keyspace's prefix for a condition.
        guard
            !query.pattern.isEmpty || !query.keyPrefix.isEmpty || query.filter != GrepFilter()
                || query.target.isListing
        else {
            throw GrepvineError.notApplied(
                .badRequest,
                "the pattern is empty, and there is no other condition; nothing was sent")
        }
        defer { operations.session?.forgetAll() }
        return try await client.delete(matching: confined(query))
    }

    /// Deletes all keys whose IDs begin with a prefix. Keys that are created meanwhile may stay.
    ///
    /// It covers every key with these bytes, even one that is no `ID`, such as `users:7:avatar`.
    ///
    /// - Parameter prefix: The first bytes of the IDs. It and the keyspace's prefix must not both
    ///   be empty.
    /// - Returns: The number of deleted keys.
    /// - Throws: The error of a listing or a delete, after which some keys may have been deleted.
    @discardableResult
    public func delete(prefix: some GrepvineBytesConvertible) async throws -> Int {
        var query = listing(prefix)
        guard !query.keyPrefix.isEmpty else {
            throw GrepvineError.notApplied(.badRequest, "the prefix is empty; nothing was sent")
        }
        query.maxReplyBytes = 16 << 20
        // A listing at level ONE could miss keys.
        let lister = with(consistency: .quorum).operations
        var pager = KeyPager(query)
        return try await client.observe(.deleteMatching) {
            var count = 0
            do {
                while !pager.isFinished {
                    let keys = try await pager.next(lister)
                    var result = GrepvineBatchResult<GrepvineKey>()
                    for (key, outcome) in try await operations.delete(keys, reportsExistence: true)
                    {
                        result.record(outcome, for: key)
                    }
                    count += result.receipts.values.count(where: \.existed)
                    try result.throwIfFailed()
                    try pager.gaps.throwIfIncomplete()
                }
            } catch let error as GrepvineError where count > 0 {
                throw error.with(.partial)
            }
            return count
        }
    }

    func confined(_ query: GrepQuery) -> GrepQuery {
        var query = query
        query.keyPrefix = prefix + query.keyPrefix
        query.idOffset = prefix.count
        return query
    }

    private func listing(_ prefix: some GrepvineBytesConvertible) -> GrepQuery {
        var query = GrepQuery.listingKeys(withPrefix: self.prefix + prefix.grepvineBytes)
        query.consistency = .quorum
        return query
    }
}

extension KeyOperations {
    /// Searches with the options of the keyspace. Without a level, the query keeps its own.
    func grep(_ query: GrepQuery) -> GrepStream {
        var query = query
        let configured = query.consistency == nil ? client.configuration.readConsistency : nil
        if let level = consistency ?? (Self.isFenced ? .quorum : configured) {
            query.consistency = GrepQuery.Consistency(reading: level)
        }
        var stream = client.grep(query, timeout: timeout)
        stream.session = session
        return stream
    }
}

extension GrepvineClient {
    /// Creates the job of a deletion, and waits for it.
    fileprivate func delete(matching query: GrepQuery) async throws -> Int {
        // With an ID of its own, the client can repeat the request after a lost reply.
        let id = String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16)
        return try await observe(.deleteMatching) {
            defer { keepCallerIsolation() }
            let job: Job
            do {
                let created = try await self.job(.create(.grep(GrepJob(query, .delete)), id: id))
                job = try await waitUntilFinished(created.job)
            } catch  where Task.isCancelled {
                _ = try? await Task { try await jobs(.cancel(id)) }.value
                throw CancellationError()
            } catch let failure as GrepvineError where !failure.isDefinite {
                throw failure.with(.partial)
            }
            let untested = job.counts.untested
            let unrecognized = job.counts.unrecognized
            if untested + unrecognized > 0 {
                instruments?.log(
                    .warning, "deletion-skipped-values",
                    ["untested": "\(untested)", "unrecognized": "\(unrecognized)"])
            }
            if let failure = job.shortfall { throw failure }
            return job.counts.applied
        }
    }

    /// Polls a job. Its errors are never definite, because the job goes on.
    private func waitUntilFinished(_ job: Job) async throws -> Job {
        defer { keepCallerIsolation() }
        var job = job
        var repliedAt = SystemClock.instant()
        while !job.isFinished {
            try await Task.sleep(for: .milliseconds(100))
            do throws(GrepvineError) {
                job = try await self.job(.show(job.id)).job
                repliedAt = SystemClock.instant()
            } catch {
                let silence = SystemClock.instant() - repliedAt
                guard error.isRetryable, silence < configuration.grepTimeout else {
                    throw error.indefinite
                }
            }
        }
        return job
    }
}

extension Job {
    /// Why a finished deletion may have left keys that match; nil if it has not.
    fileprivate var shortfall: GrepvineError? {
        let (code, cause): (GrepvineError.Code, String)
        if state != .completed {
            let detail = errors.last.map { ": \($0.message)" } ?? ""
            code = .unavailable
            cause = "job \(id) has ended as \(state.rawValue)\(detail)"
        } else if counts.rejected > 0 {
            let left = errors.filter(\.namesKey)
            let isDenied = left.contains { $0.code == GrepvineError.Code.permissionDenied.rawValue }
            code = isDenied ? .permissionDenied : .conflict
            cause =
                (["\(counts.rejected.counted("key")) could not be deleted"] + left.map(\.message))
                .joined(separator: "; ")
        } else if counts.unreadable > 0 {
            code = .badValue
            cause = "\(counts.unreadable.counted("value")) could not be searched"
        } else {
            return nil
        }
        return GrepvineError(code, cause: cause, outcome: .partial)
    }
}
