public import GrepvineDistCore
import GrepvineTransport

/// What the pattern of a deletion is.
@nonexhaustive public enum GrepSyntax: Sendable {
    /// Text in which every character stands for itself, such as an address or other user input.
    case literal
    /// A regular expression.
    case regularExpression
}

/// The result of a deletion that has left no match, as `grepvine grep --delete` reports it.
public struct GrepDeletion: Hashable, Sendable {
    /// The number of deleted documents, including those that had been invalidated.
    public private(set) var deleted = 0
    /// The number of documents that were gone, or no longer matched, when the job reached them.
    public private(set) var changedMeanwhile = 0
    /// The number of keys that stay because a condition could not test their values.
    public let untestedValues: Int
    /// The number of keys that stay although their values, which are binary data of an unknown
    /// format, may hide a match. The target `unrecognizedValues` lists them.
    public let unrecognizedValues: Int

    fileprivate init(_ job: Job) {
        untestedValues = job.counts.untested
        unrecognizedValues = job.counts.unrecognized
        add(job)
    }

    fileprivate mutating func add(_ job: Job) {
        deleted += job.counts.applied
        changedMeanwhile += job.counts.skipped
    }
}

/// Deleting by query and by prefix.
extension GrepvineKeyspace {
    /// Deletes all documents that match a query, like `grepvine grep --delete`. A collection that
    /// holds many documents, such as a list, loses only the elements that match.
    ///
    ///     try await orders.delete(matching: "ada+shop@example.org", as: .literal)
    ///
    /// The nodes do the work as a job, which the keyspace's timeout or a cancellation ends. A
    /// document that is being written is deleted too. See <doc:Grep>.
    ///
    /// An erasure must leave nothing behind, so it also takes invalidated values, and keys with the
    /// keyspace's prefix that are no `ID`. A pattern without a negation or a JSON path also takes the
    /// values that have a tag whose name matches.
    ///
    /// - Parameters:
    ///   - query: The search, without limits, a cursor or an empty alternative. An empty pattern
    ///     needs another condition in the query, such as a key prefix or a JSON path.
    ///   - syntax: What the pattern is, and those that the query's filter requires or excludes.
    /// - Throws: `badRequest` for an unsuitable query. If an error's `isDefinite` is false, some
    ///   documents may have been deleted and others may remain. `permissionDenied` and `conflict`
    ///   then name keys that keep a match, and `badValue` means that some values were unreadable.
    @discardableResult
    public func delete(matching query: GrepQuery, as syntax: GrepSyntax) async throws
        -> GrepDeletion
    {
        // The nodes would take the keyspace's prefix for a condition.
        guard
            !query.pattern.isEmpty || !query.keyPrefix.isEmpty || query.filter != GrepFilter()
                || query.target.isListing
        else {
            throw GrepvineError.notApplied(
                .badRequest,
                "the pattern is empty, and there is no other condition; nothing was sent")
        }
        guard syntax == .literal || !query.options.isLiteral else {
            throw GrepvineError.notApplied(
                .badRequest,
                "the query is literal, but the call names a regular expression; nothing was sent")
        }
        var query = confined(query)
        query.options.isLiteral = syntax == .literal
        defer { operations.session?.forgetAll() }
        let operations = operations.started()
        return try await client.observe(.deleteMatching) {
            try await operations.delete(matching: query)
        }
    }

    /// Deletes the values whose IDs begin with a prefix. Keys that are created meanwhile may stay.
    ///
    /// Keys that are no `ID` stay, such as `users:7:avatar` in a keyspace of integers.
    ///
    /// - Parameter prefix: The first bytes of the IDs. It and the keyspace's prefix must not both
    ///   be empty.
    /// - Returns: The number of deleted values. Invalidated ones are deleted, but not counted.
    /// - Throws: The error of a listing or a delete, after which some keys may have been deleted.
    @discardableResult
    public func delete(prefix: some GrepvineBytesConvertible) async throws -> Int {
        let query = listing(prefix)
        guard !query.keyPrefix.isEmpty else {
            throw GrepvineError.notApplied(.badRequest, "the prefix is empty; nothing was sent")
        }
        let operations = operations.started()
        // A listing at level ONE could miss keys.
        var lister = operations
        lister.consistency = .quorum
        var listing = HitListing(query, lister)
        return try await client.observe(.deleteMatching) {
            var count = 0
            var hasDeleted = false
            do {
                let isChecked = try await mayHaveTags(in: query, lister)
                while !listing.isFinished {
                    let hits = try await listing.next(
                        upTo: isChecked ? SearchMatch.batchSize : .max)
                    let listed = hits.filter { isID($0.key) }
                    let valid =
                        isChecked ? try await lister.matches(among: listed).map(\.hit) : listed
                    var result = GrepvineBatchResult<GrepvineKey>()
                    let outcomes = try await operations.delete(
                        listed.map(\.key), reportsExistence: true)
                    for (key, outcome) in outcomes { result.record(outcome, for: key) }
                    count += valid.count { result.receipts[$0.key]?.existed == true }
                    hasDeleted = hasDeleted || !result.receipts.isEmpty
                    try result.throwIfFailed()
                }
            } catch let error as GrepvineError where hasDeleted {
                throw error.with(.partial)
            }
            return count
        }
    }
}

extension KeyOperations {
    /// Deletes the documents that match, and then the values that have a tag whose name does.
    fileprivate func delete(matching query: GrepQuery) async throws -> GrepDeletion {
        var searcher = self
        searcher.consistency = .quorum
        let viewed = try await searcher.hidingTags(query)
        var deletion = GrepDeletion(try await client.runDeletion(viewed, timeout: timeout))
        // A name has no members, and what it lacks is no reason to delete a value.
        guard viewed.tagView != nil, !query.pattern.isEmpty, !query.options.inverted,
            query.output != .keysWithoutMatch, query.filter.jsonPath == nil,
            query.filter.excluded.isEmpty
        else { return deletion }
        do {
            let names = query.viewing(.names)
            guard try await searcher.mayMatch(names) else { return deletion }
            deletion.add(try await client.runDeletion(names, timeout: timeout))
        } catch let failure as GrepvineError {
            throw failure.with(.partial)
        }
        return deletion
    }
}

extension GrepvineClient {
    /// Creates the job of a deletion, and waits for it.
    fileprivate func runDeletion(_ query: GrepQuery, timeout: Duration?) async throws -> Job {
        let deadline = timeout.map { SystemClock.instant() + $0 }
        // With an ID of its own, the client can repeat the request after a lost reply.
        let id = String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16)
        defer { keepCallerIsolation() }
        let job: Job
        do {
            let request = JobRequest.create(.grep(GrepJob(query, .delete)), id: id)
            let created = try await self.job(request, timeout: timeout)
            job = try await waitUntilFinished(created.job, until: deadline)
        } catch  where Task.isCancelled {
            _ = try? await Task { try await jobs(.cancel(id)) }.value
            throw CancellationError()
        } catch let failure as GrepvineError
            where deadline ?? .distantFuture <= SystemClock.instant()
        {
            // The call has no time left to wait for the cancellation.
            _ = try? submit(
                .job(.cancel(id)), to: .anyNode(first: nil), timeout: configuration.timeout,
                isInternal: true)
            throw failure.isDefinite ? failure : failure.with(.partial)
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
        return job
    }

    /// Polls a job. Its errors are never definite, because the job goes on.
    private func waitUntilFinished(_ job: Job, until deadline: Instant?) async throws -> Job {
        defer { keepCallerIsolation() }
        var job = job
        var repliedAt = SystemClock.instant()
        var remaining: Duration {
            deadline.map { $0 - SystemClock.instant() } ?? configuration.timeout
        }
        while !job.isFinished {
            try await Task.sleep(for: max(.zero, min(remaining, .milliseconds(100))))
            guard remaining > .zero else {
                throw GrepvineError(
                    .timedOut, cause: "job \(job.id) has not ended in time, and is being cancelled",
                    outcome: .partial)
            }
            do throws(GrepvineError) {
                job = try await self.job(
                    .show(job.id), timeout: min(remaining, configuration.timeout)
                ).job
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
