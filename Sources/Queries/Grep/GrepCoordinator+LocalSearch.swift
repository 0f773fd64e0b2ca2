package import GrepvineDistCore
package import GrepvineReplication
package import GrepvineScan
import GrepvineStorage
import GrepvineTransport

/// The replica side of a grep: searches of this node's data for a local or remote coordinator. The
/// scan itself runs on the search thread.
extension GrepCoordinator {
    /// Starts a search of the requested partitions that this node owns and has up to date, and
    /// reports the rest as skipped. The minimum key versions that the query requires are checked
    /// here, and the snapshot that is searched includes them.
    package mutating func onGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, epoch: UInt64,
        budget: Duration,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard localSearchID(of: peer, request: request) == nil else { return }
        // Replying at once shows the coordinator that this node was behind it.
        guard epoch <= context.epoch else {
            let skipped = SkippedPartitions(unavailable: message.partitions)
            let batch = GrepBatchMessage(.complete, skipped: skipped)
            return deliver(batch, of: request, to: peer, &context)
        }
        // Each search that was admitted may need a confirmation to finish.
        let limit = context.limits.maxConcurrentSearches
        guard localSearches.count / (message.unconfirmed == nil ? 1 : 2) < limit else {
            context.metrics.overloaded += 1
            context.metrics.grep.searchesRejected += 1
            return deliver(GrepBatchMessage(.overloaded), of: request, to: peer, &context)
        }
        var skipped = skippedPartitions(of: message, epoch: epoch, context, replica)
        var partitions = message.partitions
        partitions.subtract(skipped.partitions)
        if !message.allowsStale {
            let incomplete = chunkPresence.incompletePartitions(
                among: partitions, for: message.query, at: context.now.wall, in: replica.store)
            skipped.stale.formUnion(incomplete)
            partitions.subtract(incomplete)
        }
        let newer = message.unconfirmed.map {
            replica.newerVersions(than: $0, in: message.query.order, skipped: &skipped, context)
        }
        if let newer, newer.allSatisfy({ $0.location == nil }) {
            let hits = HitList(newer.map(\.retraction))
            let batch = GrepBatchMessage(.complete, skipped: skipped, hits: hits)
            return deliver(batch, of: request, to: peer, &context)
        }
        // The minimum key versions that the query requires were checked above. Removing them lets
        // otherwise identical searches share a scan.
        var query = message.query
        query.atLeast = []
        let id = context.nextID()
        let span =
            peer == context.id
            ? span(ofSearch: request)?.child(PeerMessageKind.searchSpanName)
            : context.keepServerSpan()
        span?.set("grepvine.partitions", partitions.count)
        localSearches[id] = GrepCoordinator.LocalSearch(
            peer: peer, request: request, skipped: skipped, lastUse: context.now.instant, span: span
        )
        context.timers.add(.localSearch(id), due: context.now.instant + context.timeouts.idleStream)
        context.metrics.grep.searches += 1
        var task = SearchTask(
            id: id, query: query, partitions: partitions, after: message.after,
            position: message.position, time: context.now.wall, snapshot: replica.store.snapshot(),
            timeout: budget, maxBytes: maxBytes(for: query, context),
            maxBatchDocuments: context.limits.searchBatchSize)
        task.hasCollections = replica.store.collections.count > 0
        task.storedPartitions = replica.store.occupiedPartitionCount
        task.newerVersions = newer
        (task.allowance, task.hashSeed) = (message.allowance, replica.store.configuration.seed)
        context.effects.append(.search(task))
    }

    /// The partitions that this node declines to search for a coordinator in `epoch`.
    func skippedPartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> SkippedPartitions {
        var skipped = SkippedPartitions()
        // The destination of a move and a replica that has missed writes count towards a quorum.
        let isAlone = message.query.consistency == .one
        for partition in message.partitions.elements
        where !replica.state(of: partition, context).countsForQuorum
            || isAlone && !context.isEstablishedOwner(of: partition)
            || !context.admits(epoch: epoch, for: partition)
        {
            skipped.unavailable.insert(partition)
        }
        guard !context.configuration.plantedBugs.contains(.staleSearches) else { return skipped }
        if isAlone, !message.allowsStale, replica.partitions.behindCount > 0 {
            for partition in message.partitions.elements
            where replica.state(of: partition, context) == .catchingUp
                && !skipped.unavailable.contains(partition)
            {
                skipped.stale.insert(partition)
            }
        }
        for seen in message.query.atLeast {
            let partition = Partition(of: seen.key)
            guard message.partitions.contains(partition), !skipped.unavailable.contains(partition)
            else { continue }
            let found = seen.key.bytes.withUnsafeBytes { replica.readReply($0, partition, context) }
            guard found.version < seen.version else { continue }
            // Tombstones up to the `stable` timestamp may have been purged, so a required version
            // that old with no record means that the key was deleted (rule T4).
            let isPurged = seen.version.clock <= replica.horizons[partition].stable
            if !found.isStoredRecord, isPurged { continue }
            skipped.stale.insert(partition)
            if !found.isStoredRecord { skipped.missingKeys.append(seen.key) }
        }
        return skipped
    }

    /// The lower of the query's and this node's limit on scanned bytes; nil if neither has one.
    func maxBytes(for query: GrepQuery, _ context: borrowing NodeContext) -> Int? {
        guard let nodeLimit = context.limits.maxSearchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? nodeLimit, nodeLimit)
    }

    /// Handles a request for the next batch. Duplicate and reordered requests are recognised by the
    /// batch number, and only keep the search open.
    package mutating func onGrepNext(
        _ message: GrepNextMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard let id = localSearchID(of: peer, request: request) else {
            return deliver(GrepBatchMessage(.unavailable), of: request, to: peer, &context)
        }
        localSearches[id]?.lastUse = context.now.instant
        guard localSearches[id]?.isBatchRequested == false,
            localSearches[id]?.batchesSent == message.batch
        else { return }
        localSearches[id]?.isBatchRequested = true
        let next = NodeEffect.searchNext(id, allowance: message.allowance)
        if let report = localSearches[id]?.prefetched.take() {
            if !report.state.isFinal { context.effects.append(next) }
            deliver(report, &context)
        } else {
            context.effects.append(next)
        }
    }

    package mutating func onGrepCancel(
        _ request: UInt64, from peer: NodeID, _ context: inout NodeContext
    ) {
        guard let id = localSearchID(of: peer, request: request) else { return }
        closeSearch(id, &context)
    }

    mutating func closeSearch(_ id: UInt64, _ context: inout NodeContext) {
        guard let search = localSearches.removeValue(forKey: id) else { return }
        search.span?.end()
        context.effects.append(.searchCancel(id))
    }

    /// Sends a batch from the search thread to the coordinator, or buffers it until the coordinator
    /// requests it.
    package mutating func onSearched(
        _ report: SearchResultBatch, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        recordMetrics(report, &context)
        if let corrupt = report.corruptSegment { replica.salvage(corrupt, &context) }
        guard !report.isCancelled, let search = localSearches[report.id] else { return }
        guard search.isBatchRequested else {
            localSearches[report.id]?.prefetched = report
            return
        }
        deliver(report, &context)
    }

    private mutating func deliver(_ report: SearchResultBatch, _ context: inout NodeContext) {
        guard let search = localSearches[report.id] else { return }
        localSearches[report.id]?.isBatchRequested = false
        localSearches[report.id]?.batchesSent += 1
        localSearches[report.id]?.skipped = SkippedPartitions()
        if report.state.isFinal {
            localSearches[report.id] = nil
            search.span?.set("grepvine.scanned_bytes", Int(clamping: report.work.scannedBytes))
            search.span?.end(report.state.errorType)
        }
        var batch = GrepBatchMessage(
            number: search.batchesSent, report.state, skipped: search.skipped, work: report.work,
            hits: report.hits)
        (batch.isTruncated, batch.neededBytes) = (report.isTruncated, report.neededBytes)
        batch.isBudgetExhausted = report.isBudgetExhausted
        deliver(batch, of: search.request, to: search.peer, &context)
    }

    /// Adds a finished or cancelled search to the metrics.
    private mutating func recordMetrics(_ report: SearchResultBatch, _ context: inout NodeContext) {
        guard report.state.isFinal || report.isCancelled else { return }
        if report.isCancelled { context.metrics.grep.searchesCancelled += 1 }
        if report.state == .byteLimitReached { context.metrics.grep.searchesOutOfBytes += 1 }
        guard !report.isShared else {
            context.metrics.grep.searchesShared += 1
            return
        }
        context.metrics.grep.searchedDocuments += report.work.documents
        context.metrics.grep.searchedBytes += report.work.scannedBytes
        context.metrics.grep.skippedBytes += report.work.skippedBytes
    }

    private func deliver(
        _ batch: GrepBatchMessage, of request: UInt64, to peer: NodeID, _ context: inout NodeContext
    ) {
        _ = context.send(batch, request, to: peer)
    }

    /// Closes a search whose coordinator has requested no batch within the idle timeout.
    package mutating func onSearchTimer(_ id: UInt64, _ context: inout NodeContext) {
        guard let search = localSearches[id] else { return }
        let end = search.lastUse + context.timeouts.idleStream
        if end <= context.linkTime(of: search.peer) {
            closeSearch(id, &context)
        } else {
            let retry = context.now.instant + context.timeouts.retry
            context.timers.add(.localSearch(id), due: end > context.now.instant ? end : retry)
        }
    }
}

extension SearchState {
    /// The `error.type` of a search that ends in this state; nil if it has not failed.
    var errorType: Failure.Code? {
        switch self {
        case .timedOut: .timedOut
        case .unavailable: .unavailable
        case .overloaded: .overloaded
        default: nil
        }
    }
}
