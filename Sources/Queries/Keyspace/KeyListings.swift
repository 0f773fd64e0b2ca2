package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage

/// The listings of keys that take several pages: those of KEYS, RANDOMKEY, clients that may not see
/// all keys, and transactions. The pages come from the `KeyspaceQueryCoordinator`.
package struct KeyListings {
    private struct Listing {
        var collector: KeyCollector
        var level: GrepvineConsistency?
        /// The transaction that runs again with the keys.
        var transaction: Transaction?
        /// Whether the request for the next page waits for the `MemoryBudget`.
        var isWaiting = false
    }

    private var listings: [RequestID: Listing] = [:]

    /// The number of local keys up to which RANDOMKEY chooses among all keys.
    private static let maxKeysForUniformChoice = 1000
    /// The size of RANDOMKEY's first page in a larger keyspace.
    private static let randomPageSize = 16

    package init() {}

    package var count: Int { listings.count }

    package func contains(_ request: RequestID) -> Bool { listings[request] != nil }

    /// Starts a client's scan, which ends with `NodeEffect.keys` or a failure.
    package mutating func begin(
        _ scan: KeyScan, _ request: RequestID, _ queries: inout KeyspaceQueryCoordinator,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let filter = scan.filter
        let goal: KeyCollector.Goal
        var start: UInt64 = 0
        var limit = LocalKeyPage.maxKeys
        switch scan.kind {
        case .count:
            // Owners keep a count of each whole database.
            if let database = filter.database,
                filter.scope?.covers(DatabaseSet(database: database)) != false
            {
                return queries.count(in: database, at: scan.level, request, context, replica)
            }
            goal = .count
        case .page(let cursor, let limit) where filter.scope == nil:
            return queries.scan(
                from: cursor, limit: limit, kind: filter.kind, prefixes: filter.prefixes,
                coversMoved: true, at: scan.level, request, context, replica)
        case .page(let cursor, let minKeys):
            goal = .scopedPage(minKeys: minKeys)
            start = cursor
        case .allKeys: goal = .allKeys
        case .randomKey where replica.store.liveKeys > Self.maxKeysForUniformChoice:
            goal = .randomKey(scansAll: false)
            start = queries.randomCursor(context, replica)
            limit = Self.randomPageSize
        case .randomKey: goal = .randomKey(scansAll: true)
        }
        let listing = Listing(collector: KeyCollector(filter, goal: goal), level: scan.level)
        requestPage(of: listing, from: start, limit: limit, request, &queries, context, replica)
    }

    /// Starts the listing that a transaction needs. `add` returns the transaction at its end.
    package mutating func begin(
        _ selection: KeySelection, for transaction: Transaction, _ request: RequestID,
        _ queries: inout KeyspaceQueryCoordinator, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var filter = KeyFilter(selection)
        if selection.window != nil {
            let rule = CommandDefinition.rule(of: "scan")
            filter.scope = transaction.permissions?.rights.scope(for: rule)
        }
        var transaction = transaction
        // Its reservation has ended with its run.
        transaction.reservedBytes = 0
        let collector = KeyCollector(filter, goal: .listing(selection))
        let listing = Listing(collector: collector, transaction: transaction)
        requestPage(of: listing, from: 0, request, &queries, context, replica)
    }

    private mutating func requestPage(
        of listing: Listing, from cursor: UInt64, limit: Int = LocalKeyPage.maxKeys,
        _ request: RequestID, _ queries: inout KeyspaceQueryCoordinator, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        listings[request] = listing
        context.replies.beginSteps(of: request)
        let collector = listing.collector
        if case .listing(let selection) = collector.goal {
            return queries.listAtQuorum(
                selection, prefixes: collector.prefixes, from: cursor, request, context, replica)
        }
        queries.scan(
            from: cursor, limit: limit, kind: collector.filter.kind, prefixes: collector.prefixes,
            coversMoved: collector.isScopedPage, isSinglePartition: collector.isScopedPage,
            at: listing.level, request, context, replica)
    }

    /// Adds a page, and requests the next one or ends the listing. Returns the transaction that
    /// must now run again, if any.
    package mutating func add(
        _ page: KeyspaceQueryResult, to request: RequestID,
        _ queries: inout KeyspaceQueryCoordinator, _ context: NodeContext, _ replica: LocalReplica
    ) -> Transaction? {
        guard var listing = listings.removeValue(forKey: request) else { return nil }
        listing.collector.add(page)
        guard listing.isWaiting || listing.collector.needsNextPage(after: page) else {
            return finish(listing, with: page, request, queries, context)
        }
        // The end of a wait arrives as an empty page.
        let resumption = KeyspaceQueryResult(cursor: page.cursor)
        listing.isWaiting = !context.reserve(
            listing.collector.footprint, for: MemoryHolder(.listings, request),
            then: .event(.keyspaceStepFinished(.page(resumption), request)))
        if listing.isWaiting {
            listings[request] = listing
        } else {
            requestPage(of: listing, from: page.cursor, request, &queries, context, replica)
        }
        return nil
    }

    private mutating func finish(
        _ listing: Listing, with last: KeyspaceQueryResult, _ request: RequestID,
        _ queries: borrowing KeyspaceQueryCoordinator, _ context: NodeContext
    ) -> Transaction? {
        end(request, context)
        let collector = listing.collector
        guard !collector.isFull else {
            context.reply(.failure(KeyCollector.replyTooLarge), to: request)
            return nil
        }
        if case .listing(let selection) = collector.goal, var transaction = listing.transaction {
            transaction.listings[selection] = KeyListing(collector.keys, before: last.nextPartition)
            return transaction
        }
        var keys = collector.keys
        if case .randomKey = collector.goal, !keys.isEmpty {
            keys = [keys[Int(queries.randomNumber(context) % UInt64(keys.count))]]
        }
        let count = UInt64(collector.count)
        context.perform(
            .keys(KeyspaceQueryResult(count: count, keys: keys, cursor: last.cursor), request))
        return nil
    }

    /// Ends a listing with the failure of one of its pages.
    package mutating func fail(
        _ request: RequestID, with response: Response, _ context: NodeContext
    ) {
        end(request, context)
        context.reply(response, to: request)
    }

    private mutating func end(_ request: RequestID, _ context: NodeContext) {
        listings[request] = nil
        context.replies.endSteps(of: request)
        context.budget.release(MemoryHolder(.listings, request))
    }

    /// Abandons the listings of a closed connection. The node releases their memory.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for request in listings.keys where request.session == session {
            listings[request] = nil
            context.replies.endSteps(of: request)
        }
    }
}
