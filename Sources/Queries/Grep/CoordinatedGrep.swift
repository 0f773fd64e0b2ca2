import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineScan
import GrepvineSearch

/// The coordinator's state for one cluster-wide grep: the assignment of partitions to replicas, the
/// merge of their hits and the client's progress (rules G1–G3).
package final class CoordinatedGrep {
    /// The progress of the search of one share.
    struct ReplicaSearch {
        let id: SearchID
        /// The position of the latest hit, after which another replica can resume the search.
        var last: GrepPosition?
        var batchesReceived: UInt64 = 0
        var isWaiting = true
        /// When the outstanding batch was requested, and when that request times out.
        var requestedAt: Instant
        var deadline: Instant
        /// The longest time that the replica has taken to send a batch.
        var maxLatency = Duration.zero
        /// Whether this search has returned hits or finished.
        var hasResult = false
        /// Whether this search has been hedged; that happens at most once.
        var wasHedged = false
        /// The maximum size of a batch, for which memory is reserved.
        var allowance = 0
        /// The size of the hit that the replica has held back, or 0.
        var neededBytes = 0
    }

    package let id: GrepStreamID
    private(set) var query: GrepQuery
    /// The level of the read barrier that each replica passes before it searches (rule G5).
    let level: GrepvineConsistency
    /// The position at which this page starts; nil for the first page.
    let start: GrepPosition?
    let session: UInt64
    var deadline: GrepDeadline
    var cost = SearchCost()
    /// The compiled query, until this node's own search has taken it.
    var compiled: CompiledQuery?
    /// The cost of the query on each replica.
    var charge = QueryCharge()
    /// The shares of `fanOut`, their searches and the merger's sources have the same indexes.
    var fanOut: PartitionFanOut
    var sources: [ReplicaSearch] = []
    var merger: HitMerger
    private var summary = GrepSummary()
    /// The groups of a count so far.
    private var counts: CountTable
    /// The number of merged hits that were returned or counted.
    private(set) var entriesTaken = 0
    /// The client request that is waiting for the next batch.
    package var pendingRequest: RequestID?
    /// The size of the hits that the front end keeps until the grep ends, or of `counts`.
    package var collectedBytes = 0
    /// The part of `collectedBytes` for which memory is reserved.
    var reservedBytes = 0
    let startedAt: Instant
    var span: OpenSpan?
    var lastUse: Instant
    /// For each key that the query requires at a minimum version, the owners that have no record of
    /// it.
    private var missingAt: [GrepvineKey: Set<NodeID>] = [:]
    private(set) var matchingLines = 0
    private var replyBytes = 0
    /// The position of the last hit returned to the client.
    private(set) var position: GrepPosition?
    /// Set when the grep's deadline passes. From then on, a hit is returned only if no replica can
    /// still deliver an earlier key.
    private(set) var isStopping = false
    private(set) var isDone = false

    private static let batchBytes = 512 << 10
    var batchLimit: BatchLimit
    /// When the client last received a batch.
    var lastReply: Instant

    /// - Parameter staleTimeout: How long to wait for owners that are all stale (rule G4).
    init(
        id: GrepStreamID, query: GrepQuery, level: GrepvineConsistency = .one,
        start: GrepPosition? = nil, session: UInt64,
        deadline: GrepDeadline, staleTimeout: Duration, batchLimit: BatchLimit,
        hashSeed: UInt64 = 0, now: Instant
    ) {
        self.id = id
        self.query = query
        self.start = start
        self.level = level
        fanOut = PartitionFanOut(
            query.options.searchesAllOwners ? .allOwners : .oneOwner, fallback: .wait(staleTimeout))
        fanOut.retriesStaleOwnersAtOnce = level != .one
        counts = CountTable(seed: hashSeed)
        merger = HitMerger(sources: 0, order: query.order)
        self.session = session
        self.deadline = deadline
        self.batchLimit = batchLimit
        startedAt = now
        lastUse = now
        lastReply = now
    }

    /// Whether a search is continued after the last entry merged, instead of the last that it
    /// delivered. The searches of a count must not overlap, because their groups are added up.
    var resumesAtMerge: Bool { query.grouping != nil }
    var shares: [PartitionFanOut.Share] { fanOut.shares }

    /// Adds the search of the first share that has none.
    func add(_ source: ReplicaSearch) {
        sources.append(source)
        merger.addSource()
    }

    /// Adds a replica's batch to the merge. The partitions that it skipped must have been declined.
    func receive(_ batch: GrepBatchMessage, from index: Int, now: Instant) {
        sources[index].isWaiting = false
        sources[index].batchesReceived += 1
        sources[index].maxLatency = max(sources[index].maxLatency, now - sources[index].requestedAt)
        if let last = batch.hits.lastPosition(in: query.order) { sources[index].last = last }
        merger.append(batch.hits, from: index)
        sources[index].neededBytes = batch.neededBytes
        if batch.neededBytes == 0, query.grouping == nil,
            (1...Self.batchBytes).contains(batch.hits.memory)
        {
            sources[index].allowance = min(sources[index].allowance, SearchTask.maxPrefetchBytes)
        }
        if batch.isTruncated, let key = batch.hits.lastKey {
            fanOut.report(PartitionSet([Partition(of: key)]), as: .bytes)
        }
        // Statistics describe whole segments and index blocks, and so the keys of all users.
        if query.scope == nil { summary.add(batch.work, of: shares[index].owner) }
        if shares[index].hedgeOf == nil {
            guard batch.state != .timedOut else { return stop() }
            if batch.state == .byteLimitReached || batch.isBudgetExhausted {
                fanOut.report(shares[index].partitions, as: .bytes)
            }
        }
        guard batch.state.isFinal else { return }
        fanOut.finish(index)
        merger.finish(index)
    }

    /// The query to send to the replica that searches `partitions`. It keeps only those of the
    /// client's minimum key versions whose keys are in these partitions.
    func query(about partitions: PartitionSet) -> GrepQuery {
        var query = query
        query.restriction = query.scope.map(GrepRestriction.init(onReplicas:))
        query.partitions = nil
        query.renewsTimeout = false
        if level == .one { query.consistency = .one }
        query.prepareForCounting()
        query.atLeast.removeAll { !partitions.contains(Partition(of: $0.key)) }
        return query
    }

    /// Records that an owner has no record of keys that the query requires at a minimum version.
    /// Once all owners of a key report this, the key counts as deleted, as it would for a read, and
    /// the requirement is dropped.
    func recordKeys(
        missing keys: [GrepvineKey], at owner: NodeID, among owners: (GrepvineKey) -> [NodeID]
    ) {
        let required = Set(query.atLeast.map(\.key))
        for key in keys where required.contains(key) { missingAt[key, default: []].insert(owner) }
        query.atLeast.removeAll { seen in
            missingAt[seen.key].map { owners(seen.key).allSatisfy($0.contains) } ?? false
        }
    }

    /// Stops merging a search that no longer counts. The searches that replace it find its buffered
    /// hits again, unless those are kept.
    func close(_ index: Int, keepsHits: Bool = false) {
        sources[index].isWaiting = false
        merger.finish(index)
        if !keepsHits { merger.discardBuffered(index) }
    }

    /// Indexes of the searches from which the merge needs another batch that has not been requested
    /// yet.
    var sourcesToFetch: [Int] {
        merger.drainedSources.filter { !sources[$0].isWaiting }
    }

    /// Removes and returns up to one batch of hits in order, stopping at the end of the page or
    /// where a replica could still deliver an earlier key. Entries that only report a value
    /// that could not be read or tested are counted instead of returned.
    func take() -> HitList {
        var hits = HitList()
        var lastLine = 0
        var lastReported: GrepPosition?
        while !isFull(hits), !isDone, merger.moveNext(to: &hits) {
            entriesTaken += 1
            if query.grouping != nil {
                count(hits)
                hits.removeLast()
                continue
            }
            let totals = hits.entries[hits.count - 1].totals
            let isReported =
                totals.encodings.isReported && !query.target.isListing
            if isReported, totals.matchingLines == 0, !summary.limitReached {
                summary.count(totals.encodings)
                lastReported = hits.lastPosition(in: query.order)
                hits.removeLast()
            } else if let line = admitLast(of: &hits) {
                if isReported { summary.count(totals.encodings) }
                if query.timeField != nil { hits.setTimeOfLastIsDoubtful(false) }
                lastLine = line
                lastReported = nil
                hits.anticipate(maxBytes: Self.batchBytes, maxHits: batchLimit.documents)
            } else {
                hits.removeLast()
                summary.limitReached = true
                isDone = true
            }
        }
        if let lastReported {
            position = lastReported
        } else if var last = hits.lastPosition(in: query.order), let hit = hits.entries.last {
            let earlier = start?.precedes(last) == false ? start?.matchingLines ?? 0 : 0
            last.line = lastLine
            last.matchingLines = earlier + hit.totals.matchingLines
            position = last
        }
        if isStopping, !isDone {
            // Hits still buffered in the merger are not returned, so their partitions are
            // incomplete.
            for index in sources.indices where merger.hasBufferedHits(index) {
                fanOut.report(shares[index].partitions, as: .deadline)
            }
        }
        if isStopping || merger.isFinished { isDone = true }
        return hits
    }

    /// Adds the only entry of `hits`, which is a group, to the counts.
    private func count(_ hits: HitList) {
        let sum = merger.lastSum
        hits.bytes.withUnsafeBytes { counts.add(name: hits.entries[0].key(in: $0), sum) }
        collectedBytes = counts.memory
    }

    func isFull(_ hits: borrowing HitList) -> Bool {
        hits.isFull(maxBytes: Self.batchBytes, maxHits: batchLimit.documents)
    }

    /// Counts the last of `hits` towards the page, and truncates it so that the page has at most
    /// `limit` matching lines. Returns nil if the page has no room for it. Otherwise returns the
    /// number of the last matching line kept if the hit was truncated, or else 0.
    private func admitLast(of hits: inout HitList) -> Int? {
        let last = hits.count - 1
        let remaining = (query.limit ?? .max) - matchingLines
        guard remaining > 0 else { return nil }
        var line = 0
        if query.output == .lines, hits.entries[last].totals.matchingLines > remaining {
            summary.limitReached = true
            line = hits.keepFirst(remaining, after: query.contextAfter)
        }
        let hit = hits.entries[last]
        if let maxBytes = query.maxReplyBytes, replyBytes > 0, replyBytes + hit.size > maxBytes {
            return nil
        }
        matchingLines += query.output == .lines ? hit.totals.matchingLines : 1
        replyBytes += hit.size
        return line
    }

    /// The summary to send with the last batch.
    func finalSummary() -> GrepSummary {
        var final = summary
        if query.grouping != nil, isDone { counts.summarize(query, in: &final) }
        if final.unreadableValues > 0 { final.reasons.insert(.unreadable) }
        final.reasons.formUnion(fanOut.reasons)
        final.missing = fanOut.uncovered.elements
        final.nodeStats.sort { $0.node < $1.node }
        return final
    }

    /// Whether no partition was searched because all replicas were overloaded.
    var wasRejected: Bool {
        fanOut.uncovered.count == query.partitions?.count ?? Partition.count
            && fanOut.reasons == [.overloaded] && entriesTaken == 0
    }

    /// Stops the grep at its deadline. The results end where a replica could still have delivered
    /// an earlier key, so a cursor can resume there without skipping hits.
    func stop() {
        isStopping = true
        fanOut.stop()
    }
}

extension GrepSummary {
    fileprivate mutating func count(_ encodings: GrepEncodings) {
        if encodings.isUnreadable { unreadableValues += 1 }
        if encodings.contains(.untested) { untestedValues += 1 }
        if encodings.contains(.unrecognized) { unrecognizedValues += 1 }
        if encodings.contains(.untimed) { untimedValues += 1 }
        if encodings.contains(.doubtfulTime) { doubtfulTimes += 1 }
    }

    fileprivate mutating func add(_ work: SearchStats, of owner: NodeID) {
        guard work != SearchStats() else { return }
        documentsSearched &+= work.documents
        bytesSearched &+= work.scannedBytes
        if let index = nodeStats.firstIndex(where: { $0.node == owner }) {
            nodeStats[index].stats += work
        } else {
            nodeStats.append(NodeSearchStats(node: owner, name: "", stats: work))
        }
    }
}

/// Hedged searches. When a replica is slow, other replicas search the same partitions; the side
/// that produces a result first continues and the other is cancelled (rule G2).
///
/// Hits are merged in key order, so the merge waits for the slow search's next hit. No hit from the
/// hedged searches therefore reaches the client until one side has won.
extension CoordinatedGrep {
    /// When a search that waits for a batch becomes slow: after `minDelay`, and after three times as
    /// long as the slowest reply from another replica. Nil for any other search, and for a hedge.
    func slowTime(of index: Int, minDelay: Duration) -> Instant? {
        guard sources[index].isWaiting, shares[index].state == .asked, shares[index].hedgeOf == nil
        else { return nil }
        let others = sources.indices.filter { shares[$0].owner != shares[index].owner }
        let latency = others.map { sources[$0].maxLatency }.max() ?? .zero
        return sources[index].requestedAt + max(minDelay, latency * 3)
    }

    /// Whether other replicas may replace a slow search. A search on all owners skips at most one
    /// owner, because a single remaining owner could lack an acknowledged key.
    func mayHedge(_ index: Int) -> Bool {
        let hedged = sources.indices.filter { sources[$0].wasHedged }
        return !hedged.contains(index)
            && (!query.options.searchesAllOwners
                || hedged.allSatisfy { shares[$0].owner == shares[index].owner })
    }
}
