import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import GrepvineTransport

/// The replica side of a grep: searches of this node's data for a local or remote coordinator. The
/// scan itself runs on the search thread.
extension Greps {
    /// Starts a search of the requested partitions that this node owns and has up to date, and
    /// reports the rest as skipped. The search's snapshot includes every version checked here.
    mutating func onGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, budget: Duration,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard ownSearch(of: peer, request: request) == nil else { return }
        guard own.count < context.limits.searches else {
            context.metrics.overloaded += 1
            context.metrics.grep.searchesRefused += 1
            return deliver(GrepBatchMessage(.overloaded), of: request, to: peer, &context)
        }
        let refusals = refusals(of: message, context, replica)
        var partitions = message.partitions
        partitions.subtract(refusals.partitions)
        // The required versions were checked above. Removing them lets otherwise identical searches
        // share a scan.
        var query = message.query
        query.atLeast = []
        let id = context.nextID()
        own[id] = Greps.OwnSearch(
            peer: peer, request: request, refusals: refusals, lastUse: context.now.instant)
        context.timers.add(.search(id), due: context.now.instant + context.timeouts.idleStream)
        context.metrics.grep.searches += 1
        context.effects.append(
            .search(
                SearchTask(
                    id: id, query: query, partitions: partitions, after: message.after,
                    position: message.position, time: context.now.wall,
                    snapshot: replica.store.snapshot(),
                    budget: budget, mostBytes: mostBytes(for: query, context),
                    batchDocuments: context.limits.searchBatch)))
    }

    func refusals(
        of message: GrepOpenMessage, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> GrepRefusals {
        var refusals = GrepRefusals()
        for partition in message.partitions.elements
        where !replica.state(of: partition, context).countsForQuorum {
            refusals.foreign.insert(partition)
        }
        guard context.configuration.plantedBug != .blindSearches else { return refusals }
        if !message.takesGaps, replica.partitions.behindCount > 0 {
            for partition in message.partitions.elements
            where replica.state(of: partition, context) == .catchingUp {
                refusals.behind.insert(partition)
            }
        }
        for seen in message.query.atLeast {
            let partition = Partition(of: seen.key)
            guard message.partitions.contains(partition), !refusals.foreign.contains(partition)
            else { continue }
            let found = seen.key.bytes.withUnsafeBytes { replica.answer($0, partition, context) }
            guard found.version < seen.version else { continue }
            // A version at or below the stable purge horizon that has no record was deleted and its
            // tombstone purged (T4).
            let isPurged = seen.version.clock <= replica.fenceTable[partition].stable
            if !found.isRecord, isPurged { continue }
            refusals.behind.insert(partition)
            if !found.isRecord { refusals.lacking.append(seen.key) }
        }
        return refusals
    }

    /// The lower of the query's and this node's limit on scanned bytes; nil if neither has one.
    private func mostBytes(for query: GrepQuery, _ context: borrowing NodeContext) -> Int? {
        guard let own = context.limits.searchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? own, own)
    }

    /// Handles a request for the next batch. Duplicate and reordered requests are recognised by the
    /// batch number and ignored.
    mutating func onGrepNext(
        _ request: UInt64, batch: UInt64, from peer: NodeID, _ context: inout NodeContext
    ) {
        guard let id = ownSearch(of: peer, request: request) else {
            return deliver(GrepBatchMessage(.unknown), of: request, to: peer, &context)
        }
        guard own[id]?.isOwed == false, own[id]?.delivered == batch else { return }
        own[id]?.isOwed = true
        own[id]?.lastUse = context.now.instant
        if let report = own[id]?.ready.take() {
            if !report.state.isLast { context.effects.append(.searchNext(id)) }
            deliver(report, &context)
        } else {
            context.effects.append(.searchNext(id))
        }
    }

    mutating func onGrepCancel(_ request: UInt64, from peer: NodeID, _ context: inout NodeContext) {
        guard let id = ownSearch(of: peer, request: request) else { return }
        closeSearch(id, &context)
    }

    mutating func closeSearch(_ id: UInt64, _ context: inout NodeContext) {
        guard own.removeValue(forKey: id) != nil else { return }
        context.effects.append(.searchCancel(id))
    }

    /// Sends a batch from the search thread to the coordinator, or buffers it until the coordinator
    /// requests it.
    mutating func onSearched(
        _ report: SearchReport, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        count(report, &context)
        if let damaged = report.damaged { replica.salvage(damaged, &context) }
        guard !report.isCancelled, let search = own[report.id] else { return }
        guard search.isOwed else {
            own[report.id]?.ready = report
            return
        }
        deliver(report, &context)
    }

    private mutating func deliver(_ report: SearchReport, _ context: inout NodeContext) {
        guard let search = own[report.id] else { return }
        var report = report
        // An oversized hit is always the last in its batch.
        let isCut = report.hits.last?.isTooLong ?? false
        if isCut { report.hits[report.hits.count - 1].shorten() }
        own[report.id]?.isOwed = false
        own[report.id]?.delivered += 1
        own[report.id]?.refusals = GrepRefusals()
        if report.state.isLast { own[report.id] = nil }
        var batch = GrepBatchMessage(
            number: search.delivered, report.state, refusals: search.refusals, work: report.work,
            hits: report.hits)
        batch.isCut = isCut
        deliver(batch, of: search.request, to: search.peer, &context)
    }

    /// Adds a finished or cancelled search to the metrics.
    private mutating func count(_ report: SearchReport, _ context: inout NodeContext) {
        guard report.state.isLast || report.isCancelled else { return }
        if report.isCancelled { context.metrics.grep.searchesCancelled += 1 }
        if report.state == .bytes { context.metrics.grep.searchesOutOfBytes += 1 }
        guard !report.isShared else {
            context.metrics.grep.searchesShared += 1
            return
        }
        context.metrics.grep.searchedDocuments += report.work.documents
        context.metrics.grep.searchedBytes += report.work.scannedBytes
        context.metrics.grep.skippedBytes += report.work.skippedBytes
    }

    private mutating func deliver(
        _ batch: GrepBatchMessage, of request: UInt64, to peer: NodeID, _ context: inout NodeContext
    ) {
        _ = context.send(batch, request, to: peer)
    }

    /// Closes a search whose coordinator has requested no batch within the idle timeout.
    mutating func searchDue(_ id: UInt64, _ context: inout NodeContext) {
        guard let search = own[id] else { return }
        let end = search.lastUse + context.timeouts.idleStream
        if end <= context.now.instant {
            closeSearch(id, &context)
        } else {
            context.timers.add(.search(id), due: end)
        }
    }
}

extension DocumentHit {
    /// Whether the hit's encoded lines and match offsets are too large for one frame.
    fileprivate var isTooLong: Bool {
        let room = FrameHeader.longestFrame - (1 << 20)
        // The cheap estimate rules out most hits before the exact size is computed.
        return size + 8 * matches > room && LineBlock.size(of: lines) > room
    }

    /// Drops trailing lines or matches until the hit fits into a frame.
    fileprivate mutating func shorten() {
        while isTooLong {
            if matchingLines > 1 {
                _ = keepFirst(matchingLines / 2, after: 0)
            } else {
                // Only one line is left, so drop half of its match offsets.
                for index in lines.indices {
                    lines[index].matches.removeLast(lines[index].matches.count / 2)
                }
                matches = lines.reduce(0) { $0 + $1.matches.count }
            }
        }
    }
}
