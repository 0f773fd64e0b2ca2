import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices

/// A FLUSHDB in progress, which lists its database page by page at QUORUM and deletes the keys in
/// transactions (rule C8, docs/design/deletion.md).
struct DatabaseFlush {
    /// The request number of the command.
    let number: UInt64
    let selection: KeySelection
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

    static let maxBatchSize = 2_000
}

extension RedisConnection {
    /// Starts FLUSHDB. Where it can, it first tries FLUSHALL, which is faster but also removes the
    /// jobs of all users.
    func beginFlush(_ request: RequestID, node: Node) {
        var flush = DatabaseFlush(number: request.number, selection: .all(database: state.database))
        guard caller.permissions.isUnrestricted || caller.permissions.settable.covers(.all),
            node.mayFlushAll(for: state.database)
        else { return advance(flush, node: node) }
        flush.isFlushingAll = true
        databaseFlush = flush
        node.flushAll(for: state.database, request)
    }

    func continueFlush(with page: KeyspaceQueryResult, node: Node) {
        guard var flush = databaseFlush.take() else { return }
        let filter = KeyFilter(flush.selection)
        flush.keys += page.keys.filter { filter.name(of: $0.bytes) != nil }
        flush.cursor = page.cursor == 0 ? nil : page.cursor
        advance(flush, node: node)
    }

    /// Handles the response to FLUSHALL or to a transaction, or the failure of a listing.
    func continueFlush(after response: Response, node: Node) {
        guard var flush = databaseFlush.take() else { return }
        switch response {
        case .failure(FlushCoordinator.refusal) where flush.isFlushingAll:
            flush.isFlushingAll = false
        case _ where flush.isFlushingAll: return finish(flush, response, node: node)
        case .atomic(.integer, _):
            flush.keys.removeFirst(flush.deletingCount)
            flush.batchSize = min(2 * flush.batchSize, DatabaseFlush.maxBatchSize)
            flush.hasDeleted = true
        case .failure(let failure)
        where flush.deletingCount > 1 && failure.isDefinite
            && (failure.code == .overloaded || failure.code == .tooLarge):
            flush.batchSize = flush.deletingCount / 2
        case .failure(let failure):
            let isPartial = flush.hasDeleted || flush.deletingCount > 0 && !failure.isDefinite
            let outcome: GrepvineError.Outcome = isPartial ? .partial : .notApplied
            return finish(flush, .failure(failure.with(outcome)), node: node)
        default: return finish(flush, response, node: node)
        }
        advance(flush, node: node)
    }

    /// Lists keys until there are enough for a transaction, and then starts it.
    private func advance(_ flush: DatabaseFlush, node: Node) {
        var flush = flush
        let request = RequestID(session: id, number: flush.number)
        if let cursor = flush.cursor, flush.keys.count < flush.batchSize {
            flush.deletingCount = 0
            databaseFlush = flush
            let prefixes = KeyFilter(flush.selection).prefixes
            return node.listAtQuorum(flush.selection, prefixes: prefixes, from: cursor, request)
        }
        let keys = flush.keys.prefix(flush.batchSize).map(\.bytes)
        guard !keys.isEmpty else { return finish(flush, .atomic(.ok, .zero), node: node) }
        flush.deletingCount = keys.count
        databaseFlush = flush
        var delete = Transaction(.command(ArgumentVector([Array("del".utf8)] + keys)))
        delete.isSilent = true
        node.run(onBehalfOfClient(delete, node), request)
    }

    private func finish(_ flush: DatabaseFlush, _ response: Response, node: Node) {
        node.finishFlush(response, RequestID(session: id, number: flush.number))
    }
}
