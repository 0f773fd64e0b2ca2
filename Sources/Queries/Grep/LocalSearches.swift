package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// The replica's side of a grep: searches of this node's data for a local or remote coordinator.
/// The scan itself runs on the search thread.
package struct LocalSearches {
    /// A search of the data stored on this node.
    struct Search {
        /// The coordinator, which may be this node, and its request ID for the search.
        let peer: NodeID
        let request: UInt64
        /// The coordinator's message, and the epoch in which it was sent.
        let message: GrepOpenMessage
        let epoch: UInt64
        let deadline: Instant
        /// The partitions that are searched.
        let partitions: PartitionSet
        /// The partitions that are not searched, and that the next batch reports.
        var skipped: SkippedPartitions
        /// The position of the last hit that was sent; nil before the first.
        var lastSent: GrepPosition?
        /// The memory that the coordinator has reserved for the next batch; nil for no limit.
        var allowance: Int?
        var batchesSent: UInt64 = 0
        /// Whether the coordinator is waiting for a batch that the search thread has not produced
        /// yet.
        var isBatchRequested = true
        /// A batch that was produced before the coordinator requested it.
        var prefetched: SearchResultBatch?
        var lastUse: Instant
        var span: OpenSpan?
        /// The segments that the search's snapshot keeps in memory, until it has ended.
        var segments: [(serial: UInt64, bytes: Int)] = []
        /// Set once the search has given up its snapshot of the whole store.
        var sliced: SlicedSearch?
        /// The matcher with which each slice begins.
        var compiled: CompiledQuery?
    }

    /// A coordinator's request for a search, until the search begins.
    private struct Opening {
        let peer: NodeID
        let request: UInt64
        var message: GrepOpenMessage
        let epoch: UInt64
        let deadline: Instant
        let span: OpenSpan?
        /// The partitions that were declined before or by the read barrier.
        var declined = SkippedPartitions()
    }

    private(set) var running: [LocalSearchID: Search] = [:]
    /// The searches that wait for their read barrier.
    private var openings: [UInt64: Opening] = [:]
    /// The search of each running slice, by the ID of its task.
    private var slices: [UInt64: LocalSearchID] = [:]
    /// The bytes of the freed segments and slices that local searches held at the last tick.
    package private(set) var retainedBytes = 0
    private var chunkPresence = ChunkPresenceCheck()

    package init() {}

    /// The number of searches that have begun and not ended.
    package var count: Int { running.count }

    /// Finds the local search for a coordinator's request. At most one exists, because duplicate
    /// open requests are ignored.
    private func localSearchID(of peer: NodeID, request: UInt64) -> LocalSearchID? {
        running.first { $0.value.peer == peer && $0.value.request == request }?.key
    }

    /// Closes the searches of a coordinator that has disconnected.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _: LocalReplica) {
        let orphans = running.filter { $0.value.peer == peer }.keys
        closeOpenings(context) { $0.peer == peer }
        for id in orphans.sorted(by: { $0.number < $1.number }) { closeSearch(id, context) }
    }
}

/// A search from the coordinator's request to its last batch.
extension LocalSearches {
    /// Handles a request for a search, which above ONE first waits for a read barrier (rule G5).
    ///
    /// - Parameter greps: This node's own greps, whose searches use their span and their matcher.
    package mutating func handleGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, epoch: UInt64,
        budget: Duration, _ greps: GrepCoordinator, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard localSearchID(of: peer, request: request) == nil,
            !openings.values.contains(where: { $0.peer == peer && $0.request == request })
        else { return }
        // Replying at once shows the coordinator that this node was behind it.
        guard epoch <= context.epoch else {
            let skipped = SkippedPartitions(unavailable: message.partitions)
            let batch = GrepBatchMessage(state: .complete, skipped: skipped)
            return deliver(batch, of: request, to: peer, context)
        }
        guard running.count + openings.count < context.limits.maxConcurrentSearches else {
            return rejectSearch(request, of: peer, context)
        }
        guard context.compiledQueries.admit(message.query, message.charge, &context.budget) else {
            return rejectSearch(request, of: peer, context)
        }
        let span =
            peer == context.id
            ? greps.grep(of: SearchID(request))?.span?.child(PeerMessageKind.searchSpanName)
            : context.keepServerSpan()
        var opening = Opening(
            peer: peer, request: request, message: message, epoch: epoch,
            deadline: context.now.instant + budget, span: span)
        guard context.needsBarrier(at: message.level) else {
            return startSearch(opening, greps, context, replica)
        }
        if !message.allowsBehind, !message.allowsStale {
            opening.declined.stale = partitionsBehind(among: message.partitions, context, replica)
        }
        opening.message.partitions.subtract(opening.declined.stale)
        opening.message.allowsBehind = true
        let id = context.nextID()
        openings[id] = opening
        let barrier = BarrierRequest(
            .search(id), for: opening.message.partitions, at: message.level, coordinator: peer,
            deadline: opening.deadline)
        context.emit(.barrierRequested(barrier))
    }

    /// Starts a search whose read barrier has ended.
    ///
    /// - Parameter missing: The partitions for which the barrier has found no quorum.
    package mutating func resumeSearch(
        _ id: UInt64, without missing: PartitionSet, _ greps: GrepCoordinator,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var opening = openings.removeValue(forKey: id) else { return }
        opening.declined.unavailable = missing
        opening.message.partitions.subtract(missing)
        startSearch(opening, greps, context, replica)
    }

    private mutating func closeOpenings(_ context: NodeContext, where isClosed: (Opening) -> Bool) {
        for id in openings.filter({ isClosed($1) }).keys.sorted() {
            guard let opening = openings.removeValue(forKey: id) else { continue }
            opening.span?.end()
            context.compiledQueries.release(
                opening.message.query, opening.message.charge, &context.budget)
        }
    }

    /// Starts a search of the requested partitions that this node owns and has up to date, and
    /// reports the rest as skipped. The minimum key versions that the query requires are checked
    /// here, and the snapshot that is searched includes them.
    private mutating func startSearch(
        _ opening: Opening, _ greps: GrepCoordinator, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let message = opening.message
        var (partitions, skipped) = searchablePartitions(
            of: message, epoch: opening.epoch, context, replica)
        skipped.formUnion(opening.declined)
        let id = LocalSearchID(context.nextID())
        opening.span?.set("grepvine.partitions", partitions.count)
        running[id] = Search(
            peer: opening.peer, request: opening.request, message: message, epoch: opening.epoch,
            deadline: opening.deadline, partitions: partitions, skipped: skipped,
            allowance: message.allowance, lastUse: context.now.instant, span: opening.span)
        context.timers.add(.localSearch(id), due: context.now.instant + context.timeouts.idleStream)
        context.metrics.grep.searches += 1
        var task = makeTask(
            id.number, for: message, in: partitions, of: replica.store.snapshot(),
            timeout: max(.zero, opening.deadline - context.now.instant), context, replica)
        // A later page belongs to a grep that has been counted.
        if message.after == nil, message.position == nil {
            let owned = context.topology?.partitions(ownedBy: context.id).count ?? 0
            replica.searchDemand.recordGrep(
                share: Double(partitions.count) / Double(max(1, owned)), at: context.now.instant)
        }
        if opening.peer == context.id {
            task.compiled = greps.grep(of: SearchID(opening.request))?.compiled.take()
        }
        task.allowance = message.allowance
        running[id]?.segments = Self.memory(of: task.snapshot)
        context.perform(.search(task))
    }

    private func rejectSearch(_ request: UInt64, of peer: NodeID, _ context: NodeContext) {
        context.metrics.overloaded += 1
        context.metrics.grep.searchesRejected += 1
        deliver(GrepBatchMessage(state: .overloaded), of: request, to: peer, context)
    }

    /// Divides the requested partitions into those that a snapshot can answer now, and the rest.
    private mutating func searchablePartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> (partitions: PartitionSet, skipped: SkippedPartitions) {
        var skipped = skippedPartitions(of: message, epoch: epoch, context, replica)
        var partitions = message.partitions
        partitions.subtract(skipped.partitions)
        guard !message.allowsStale else { return (partitions, skipped) }
        let incomplete = chunkPresence.incompletePartitions(
            among: partitions, for: message.query, at: context.now.wall, in: replica.store)
        skipped.stale.formUnion(incomplete)
        partitions.subtract(incomplete)
        return (partitions, skipped)
    }

    private func makeTask(
        _ id: UInt64, for message: GrepOpenMessage, in partitions: PartitionSet,
        of snapshot: [SegmentSnapshot], timeout: Duration,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> SearchTask {
        // The minimum key versions that the query requires have been checked. Removing them lets
        // otherwise identical searches share a scan.
        var query = message.query
        query.atLeast = []
        var task = SearchTask(
            id: id, query: query, partitions: partitions, after: message.after,
            position: message.position, time: context.now.wall, snapshot: snapshot,
            timeout: timeout, maxBytes: Self.maxBytes(for: query, context),
            maxBatchDocuments: context.limits.searchBatchSize)
        task.hasCollections = replica.store.collections.count > 0
        task.hasExpiringValues = task.hasCollections || replica.store.statistics.expiringKeys > 0
        task.storedPartitions = replica.store.occupiedPartitionCount
        task.hashSeed = replica.store.configuration.seed
        return task
    }

    private static func memory(of snapshot: [SegmentSnapshot]) -> [(serial: UInt64, bytes: Int)] {
        snapshot.filter { !$0.isCold }.map { ($0.serial, $0.tail + ($0.index?.footprint ?? 0)) }
    }

    /// The most memory in bytes that the snapshots of all searches may keep from being freed.
    private func maxRetainedBytes(_ context: NodeContext) -> Int {
        let limit = context.limits.maxRetainedBytes ?? context.limits.maxMemory ?? .max
        return min(limit, context.memoryShare)
    }

    /// Takes the snapshots from the oldest searches if they keep too many freed segments in memory
    /// (rule G3).
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        retainedBytes = 0
        guard !running.isEmpty else { return }
        replica.searchDemand.recordActivity(at: context.now.instant)
        let searches = running.sorted { $0.key.number > $1.key.number }
        var slicedBytes = 0
        var freedBytes = 0
        var counted = Set(replica.store.snapshot().map(\.serial))
        for (id, search) in searches {
            let freed = search.segments.filter { !counted.contains($0.serial) }
            let total = freed.reduce(freedBytes) { $0 + $1.bytes }
            let sliceTotal = slicedBytes + (search.sliced?.bytes ?? 0)
            if total <= maxRetainedBytes(context), sliceTotal <= context.memoryShare {
                freedBytes = total
                slicedBytes = sliceTotal
                counted.formUnion(freed.map(\.serial))
            } else if search.mayContinueInSlices {
                continueInSlices(id, context, replica)
            } else {
                closeSearch(id, context)
                guard search.isBatchRequested else { continue }
                let batch = GrepBatchMessage(state: .overloaded)
                deliver(batch, of: search.request, to: search.peer, context)
            }
        }
        retainedBytes = freedBytes + slicedBytes
    }

    /// The partitions that this node declines to search for a coordinator in `epoch`.
    func skippedPartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> SkippedPartitions {
        var skipped = SkippedPartitions()
        for partition in message.partitions.elements
        where !replica.state(of: partition, context).countsForQuorum
            || !context.isEstablishedOwner(of: partition)
            || !context.admits(epoch: epoch, for: partition)
        {
            skipped.unavailable.insert(partition)
        }
        guard !context.configuration.plantedBugs.contains(.staleSearches) else { return skipped }
        if !message.allowsBehind, !message.allowsStale {
            skipped.stale = partitionsBehind(among: message.partitions, context, replica)
                .subtracting(skipped.unavailable)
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

    /// The partitions in which this replica knows that it may have missed writes.
    private func partitionsBehind(
        among partitions: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) -> PartitionSet {
        guard replica.partitions.behindCount > 0 else { return PartitionSet() }
        return PartitionSet(
            partitions.elements.filter { replica.state(of: $0, context) == .catchingUp })
    }

    /// The lower of the query's and this node's limit on scanned bytes; nil if neither has one.
    static func maxBytes(for query: GrepQuery, _ context: NodeContext) -> Int? {
        guard let nodeLimit = context.limits.maxSearchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? nodeLimit, nodeLimit)
    }

    /// Handles a request for the next batch. Duplicate and reordered requests are recognised by the
    /// batch number, and only keep the search open.
    package mutating func handleGrepNext(
        _ message: GrepNextMessage, _ request: UInt64, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let id = localSearchID(of: peer, request: request) else {
            return deliver(GrepBatchMessage(state: .unavailable), of: request, to: peer, context)
        }
        running[id]?.lastUse = context.now.instant
        guard running[id]?.isBatchRequested == false,
            running[id]?.batchesSent == message.batch
        else { return }
        running[id]?.isBatchRequested = true
        running[id]?.allowance = message.allowance
        guard running[id]?.sliced == nil else {
            return advanceSlices(of: id, context, replica)
        }
        let next = NodeEffect.searchNext(id.number, allowance: message.allowance)
        let report = running[id]?.prefetched.take()
        if report?.state.isFinal != true { context.perform(next) }
        if let report { deliver(report, context) }
    }

    package mutating func handleGrepCancel(
        _ request: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        closeOpenings(context) { $0.peer == peer && $0.request == request }
        if let id = localSearchID(of: peer, request: request) { closeSearch(id, context) }
    }

    private mutating func closeSearch(_ id: LocalSearchID, _ context: NodeContext) {
        guard let search = running.removeValue(forKey: id) else { return }
        search.span?.end()
        context.compiledQueries.release(
            search.message.query, search.message.charge, &context.budget)
        guard let sliced = search.sliced else { return context.perform(.searchCancel(id.number)) }
        guard let task = sliced.slice?.task else { return }
        slices[task] = nil
        context.perform(.searchCancel(task))
    }

    /// Sends a batch from the search thread to the coordinator, or buffers it until the coordinator
    /// requests it.
    package mutating func handleSearched(
        _ report: SearchResultBatch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        recordMetrics(report, context)
        if let corrupt = report.corruptSegment { replica.salvage(corrupt, context) }
        guard !report.isCancelled else { return }
        if let id = slices[report.id] { return handleSlice(report, of: id, context, replica) }
        let id = LocalSearchID(report.id)
        guard let search = running[id], search.sliced == nil else { return }
        if search.isBatchRequested { return deliver(report, context) }
        running[id]?.prefetched = report
        if report.state.isFinal { running[id]?.segments = [] }
    }

    private mutating func deliver(_ report: SearchResultBatch, _ context: NodeContext) {
        let id = LocalSearchID(report.id)
        guard let search = running[id], search.isBatchRequested else {
            invariantFailure(rule: "G3", "search \(report.id) sends a batch that was not requested")
        }
        running[id]?.isBatchRequested = false
        running[id]?.batchesSent += 1
        running[id]?.skipped = SkippedPartitions()
        if let last = report.hits.lastPosition(in: search.message.query.order) {
            running[id]?.lastSent = last
        }
        if report.state.isFinal {
            running[id] = nil
            context.compiledQueries.release(
                search.message.query, search.message.charge, &context.budget)
            search.span?.set("grepvine.scanned_bytes", Int(clamping: report.work.scannedBytes))
            search.span?.end(report.state.errorType)
        }
        let batch = GrepBatchMessage(
            number: search.batchesSent, state: report.state, skipped: search.skipped,
            work: report.work, isTruncated: report.isTruncated,
            isBudgetExhausted: report.isBudgetExhausted, neededBytes: report.neededBytes,
            hits: report.hits)
        deliver(batch, of: search.request, to: search.peer, context)
    }

    /// Adds a finished or cancelled search to the metrics.
    private mutating func recordMetrics(_ report: SearchResultBatch, _ context: NodeContext) {
        guard report.state.isFinal || report.isCancelled else { return }
        if report.isCancelled { context.metrics.grep.searchesCancelled += 1 }
        guard !report.isShared else {
            context.metrics.grep.searchesShared += 1
            return
        }
        context.metrics.grep.searchedBytes += report.work.scannedBytes
        context.metrics.grep.skippedBytes += report.work.skippedBytes
    }

    private func deliver(
        _ batch: GrepBatchMessage, of request: UInt64, to peer: NodeID, _ context: NodeContext
    ) {
        _ = context.send(batch, request, to: peer)
    }

    /// Closes a search whose coordinator has requested no batch within the idle timeout.
    package mutating func handleSearchTimer(_ id: LocalSearchID, _ context: NodeContext) {
        guard let search = running[id] else { return }
        let end = search.lastUse + context.timeouts.idleStream
        if end <= context.linkTime(of: search.peer) {
            closeSearch(id, context)
        } else {
            let retry = context.now.instant + context.timeouts.retry
            context.timers.add(.localSearch(id), due: end > context.now.instant ? end : retry)
        }
    }
}

extension LocalSearches.Search {
    /// Whether the search is worth continuing without its snapshot. One whose reader has stalled is
    /// not; the coordinator opens it again after its last hit.
    fileprivate var mayContinueInSlices: Bool {
        sliced == nil && (isBatchRequested || lastSent == nil)
    }
}

/// Local searches that run on copies of a few partitions at a time; see `SlicedSearch`.
extension LocalSearches {
    /// The most bytes that a slice copies, which takes about a millisecond.
    private static let maxSliceBytes = 2 << 20
    /// The most bytes of hits that a pass keeps.
    private static let maxPassBytes = 8 << 20
    /// The least of either, however small the limit on retained bytes is.
    private static let minSliceBytes = 16 << 10
    /// The time after which the coordinator learns that a pass is still running.
    private static let sliceProgressInterval = Duration.milliseconds(250)

    private mutating func continueInSlices(
        _ id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var search = running[id] else { invariantFailure("search \(id) is unknown") }
        context.perform(.searchCancel(id.number))
        context.log(.debug, "search-sliced", ["coordinator": .text(context.name(of: search.peer))])
        let passBytes = min(
            Self.maxPassBytes, max(Self.minSliceBytes, maxRetainedBytes(context) / 2))
        search.sliced = SlicedSearch(
            search.message.query, in: search.partitions,
            after: search.lastSent ?? search.message.after,
            maxHitBytes: passBytes)
        search.segments = []
        search.prefetched = nil
        search.compiled = try? CompiledQuery(search.message.query)
        running[id] = search
        advanceSlices(of: id, context, replica)
    }

    private mutating func handleSlice(
        _ report: SearchResultBatch, of id: LocalSearchID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        running[id]?.sliced?.add(report)
        if running[id]?.sliced?.slice == nil {
            slices[report.id] = nil
            running[id]?.segments = []
            if !report.state.isFinal { context.perform(.searchCancel(report.id)) }
        } else {
            context.perform(.searchNext(report.id, allowance: nil))
        }
        advanceSlices(of: id, context, replica)
    }

    /// Sends the batch that the coordinator waits for, if there is one, and starts the next slice.
    private mutating func advanceSlices(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let search = running[id] else { invariantFailure("search \(id) is unknown") }
        if search.isBatchRequested {
            let batch = running[id]?.sliced?.takeBatch(
                id: id.number, maxHits: context.limits.searchBatchSize,
                allowance: search.allowance ?? .max, clock: context.clock.latest)
            if let batch {
                deliver(batch, context)
            } else if search.lastUse + Self.sliceProgressInterval <= context.now.instant {
                deliver(SearchResultBatch(id: id.number, state: .inProgress), context)
            }
        }
        if running[id]?.sliced?.needsSlice == true { startSlice(of: id, context, replica) }
    }

    private mutating func startSlice(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var search = running[id], let sliced = search.sliced else {
            invariantFailure("search \(id) has no slices")
        }
        let maxBytes = min(
            Self.maxSliceBytes, max(Self.minSliceBytes, maxRetainedBytes(context) / 16))
        guard
            let copy = replica.store.slice(
                of: sliced.unsearched, from: sliced.nextBucket, maxBytes: maxBytes)
        else { return abandonPass(of: id, context, replica) }
        // The partitions may have moved since the search began.
        var message = search.message
        message.partitions = PartitionSet(Array(sliced.unsearched.prefix(copy.partitionCount)))
        message.after = sliced.after
        let (partitions, skipped) = searchablePartitions(
            of: message, epoch: search.epoch, context, replica)
        guard sliced.nextBucket == 0 || !partitions.isEmpty else {
            return abandonPass(of: id, context, replica)
        }
        search.skipped.formUnion(skipped)
        var task = makeTask(
            context.nextID(), for: message, in: partitions, of: copy.segments,
            timeout: max(.zero, search.deadline - context.now.instant), context, replica)
        task.maxBytes = task.maxBytes.map { max(0, $0 - Int(clamping: sliced.work.scannedBytes)) }
        task.compiled = search.compiled
        task.isSlice = true
        task.storedPartitions = max(1, copy.partitionCount)
        message.partitions.subtract(partitions)
        search.sliced?.begin(copy, task: task.id, declining: message.partitions)
        search.segments = copy.copiedBytes > 0 ? [] : Self.memory(of: copy.segments)
        running[id] = search
        slices[task.id] = id
        context.perform(.search(task))
    }

    /// Ends a search that cannot finish a partition which it has begun. To decline only that
    /// partition would count its first part twice, here and on the owner that takes over.
    private mutating func abandonPass(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        running[id]?.sliced?.add(SearchResultBatch(id: id.number, state: .unavailable))
        advanceSlices(of: id, context, replica)
    }
}

extension SearchState {
    /// The `error.type` of a search that ends in this state; nil if it has not failed.
    var errorType: GrepvineError.Code? {
        switch self {
        case .timedOut: .timedOut
        case .unavailable: .unavailable
        case .overloaded: .overloaded
        default: nil
        }
    }
}
