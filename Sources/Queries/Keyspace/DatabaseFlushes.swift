package import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineNodeCore

/// The FLUSHDB commands in progress. Each lists its database page by page at QUORUM, and deletes the
/// keys in transactions (rule C8, docs/design/deletion.md).
///
/// A method that returns a transaction leaves it to the node to run it.
package struct DatabaseFlushes {
    private struct Flush {
        let selection: KeySelection
        /// A command with the client's rights and options, from which each batch is derived.
        let template: Transaction
        /// Whether the command is being tried as FLUSHALL.
        var isFlushingAll = false
        /// Where the listing continues; nil after its last page.
        var cursor: UInt64? = 0
        /// The listed keys that have not been deleted yet.
        var keys: ArraySlice<GrepvineKey> = []
        /// The number of keys that the running transaction deletes; 0 while a page is being listed.
        var deletingCount = 0
        /// The most keys per transaction. A full node may have no room for a large commit record.
        var batchSize = maxBatchSize
        var hasDeleted = false
    }

    private static let maxBatchSize = 2_000

    private var flushes: [RequestID: Flush] = [:]

    package init() {}

    package var count: Int { flushes.count }

    package func contains(_ request: RequestID) -> Bool { flushes[request] != nil }

    /// Starts FLUSHDB. Where it can, it first tries FLUSHALL, which is faster.
    ///
    /// - Parameters:
    ///   - template: A transaction of one command, with the client's rights and options.
    ///   - mayFlushAll: Whether the client may remove the jobs of all users, as FLUSHALL does.
    package mutating func begin(
        database: Int, like template: Transaction, mayFlushAll: Bool, _ request: RequestID,
        _ flushAll: inout FlushCoordinator, _ queries: inout KeyspaceQueryCoordinator,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        var flush = Flush(selection: .all(database: database), template: template)
        context.replies.beginSteps(of: request)
        // Only a single node flushes before it accepts another write, and only `s3fifo` may lose
        // such a write.
        guard mayFlushAll,
            context.limits.eviction == .s3fifo || context.isSoleOwner && database == 0
        else { return list(flush, from: 0, request, &queries, context, replica) }
        flush.isFlushingAll = true
        flushes[request] = flush
        flushAll.begin(request, onlyDatabase: database, context, replica)
    }

    /// Takes the next step after a page of keys or the response to a step.
    package mutating func advance(
        _ request: RequestID, after result: KeyspaceStepResult,
        _ queries: inout KeyspaceQueryCoordinator, _ context: NodeContext, _ replica: LocalReplica
    ) -> Transaction? {
        guard var flush = flushes.removeValue(forKey: request) else { return nil }
        switch result {
        case .page(let page):
            let filter = KeyFilter(flush.selection)
            flush.keys += page.keys.filter { filter.name(of: $0.bytes) != nil }
            flush.cursor = page.cursor == 0 ? nil : page.cursor
        case .response(let response):
            if let reply = Self.apply(response, to: &flush) {
                finish(request, with: reply, context)
                return nil
            }
        }
        if let cursor = flush.cursor, flush.keys.count < flush.batchSize {
            list(flush, from: cursor, request, &queries, context, replica)
            return nil
        }
        let keys = flush.keys.prefix(flush.batchSize).map(\.bytes)
        guard !keys.isEmpty else {
            finish(request, with: .atomic(.ok, .zero), context)
            return nil
        }
        flush.deletingCount = keys.count
        flushes[request] = flush
        var delete = flush.template
        delete.rewrite(ArgumentVector([Array("del".utf8)] + keys))
        delete.isSilent = true
        return delete
    }

    /// Handles the response to FLUSHALL or to a transaction, or the failure of a listing. Returns
    /// the reply to the client if the command ends.
    private static func apply(_ response: Response, to flush: inout Flush) -> Response? {
        switch response {
        case .failure(FlushCoordinator.refusal) where flush.isFlushingAll:
            flush.isFlushingAll = false
        case _ where flush.isFlushingAll: return response
        case .atomic(.integer, _):
            flush.keys.removeFirst(flush.deletingCount)
            flush.batchSize = min(2 * flush.batchSize, maxBatchSize)
            flush.hasDeleted = true
        case .failure(let failure)
        where flush.deletingCount > 1 && failure.isDefinite
            && (failure.code == .overloaded || failure.code == .tooLarge):
            flush.batchSize = flush.deletingCount / 2
        case .failure(let failure):
            let isPartial = flush.hasDeleted || flush.deletingCount > 0 && !failure.isDefinite
            return .failure(failure.with(isPartial ? .partial : .notApplied))
        default: return response
        }
        return nil
    }

    private mutating func list(
        _ flush: Flush, from cursor: UInt64, _ request: RequestID,
        _ queries: inout KeyspaceQueryCoordinator, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var flush = flush
        flush.deletingCount = 0
        flushes[request] = flush
        let prefixes = KeyFilter(flush.selection).prefixes
        queries.listAtQuorum(
            flush.selection, prefixes: prefixes, from: cursor, request, context, replica)
    }

    private func finish(_ request: RequestID, with response: Response, _ context: NodeContext) {
        context.replies.endSteps(of: request)
        context.reply(response, to: request)
    }

    /// Stops the flush of a closed connection after its current step.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for request in flushes.keys where request.session == session {
            flushes[request] = nil
            context.replies.endSteps(of: request)
        }
    }
}
