import GrepvineDistCore
package import GrepvineReplication
import GrepvineScan
import GrepvineSearch

/// The coordinator's state for one cluster-wide grep: the assignment of partitions to replicas, the
/// merge of their hits and the client's progress (rules G1–G3 and G5).
package struct CoordinatedGrep {
    /// The part of a grep that is assigned to one replica.
    struct ReplicaSearch {
        /// The replica; `.none` while the search is deferred because all owners are stale
        /// (rule G4) or a newer topology is awaited.
        let owner: NodeID
        /// Owners that were already tried for these partitions.
        var attempts = FailedSearchAttempts()
        /// The partitions assigned to the replica, minus those that it skipped.
        var partitions: PartitionSet
        /// The ID of the search, which is the request ID that opened it.
        let search: UInt64
        /// The position of the latest hit, after which another replica can resume the search.
        var last: GrepPosition?
        var batchesReceived: UInt64 = 0
        var isWaiting = true
        var isFinished = false
        /// When the outstanding batch was requested, and when that request times out.
        var requestedAt: Instant
        var deadline: Instant
        /// The longest time that the replica has taken to send a batch.
        var maxLatency = Duration.zero
        /// For a hedged search, the ID of the slow search that it duplicates. Its hits are held
        /// back until one of them wins.
        var hedgeOf: UInt64?
        /// Whether this hedged search has returned hits or finished.
        var hasResult = false
        /// Whether this search has been hedged; that happens at most once.
        var wasHedged = false
        /// The epoch in which the search was assigned. A deferred search resumes as soon as the
        /// coordinator has reached this epoch.
        var epoch = UInt64.max
        /// Whether a deferred search resumes on all owners.
        var resumesOnAllOwners = false
        /// The maximum size of a batch, for which memory is reserved.
        var allowance = 0
        /// The size of the hit that the replica has held back, or 0.
        var neededBytes = 0

        var isDeferred: Bool { owner == .none }
    }

    private(set) var query: GrepQuery
    /// The position at which this page starts; nil for the first page.
    let start: GrepPosition?
    let session: UInt64
    var deadline: GrepDeadline
    /// Whether a quorum of each partition is searched, as the query asks or after `raiseToQuorum`.
    private(set) var isAtQuorum: Bool
    var cost = SearchCost()
    /// The compiled query, until this node's own search has taken it.
    var compiled: CompiledQuery?
    var sources: [ReplicaSearch] = []
    var merger: HitMerger
    /// At QUORUM, the merged hits that have not been returned yet.
    var window = ConfirmationWindow()
    /// The ID of the grep that confirms the window.
    var confirmationID: UInt64?
    /// For a confirmation, the client's grep and the hits to confirm.
    var confirming: (grep: UInt64, hits: [UnconfirmedHit])?
    var summary = GrepSummary()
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
    /// The span of the request that started a traced grep.
    var span: OpenSpan?
    var lastUse: Instant
    /// For each key that the query requires at a minimum version, the owners that have no record of
    /// it.
    private var missingAt: [GrepvineKey: Set<NodeID>] = [:]
    /// Partitions that were not searched completely.
    private(set) var missing = PartitionSet()
    private(set) var matchingLines = 0
    private var replyBytes = 0
    /// The position of the last hit returned to the client.
    private(set) var position: GrepPosition?
    /// Set when the grep's deadline passes. From then on, a hit is returned only if no replica can
    /// still deliver an earlier key.
    private(set) var isStopping = false
    private(set) var isDone = false

    private static let batchBytes = 512 << 10
    private let maxBatchDocuments: Int
    var batchLimit: BatchLimit
    /// When the client last received a batch.
    var lastReply: Instant

    init(
        query: GrepQuery, start: GrepPosition? = nil, session: UInt64, deadline: GrepDeadline,
        batchDocuments: Int, hashSeed: UInt64 = 0, now: Instant
    ) {
        self.query = query
        self.start = start
        isAtQuorum = query.consistency == .quorum
        counts = CountTable(seed: hashSeed)
        merger = HitMerger(sources: 0, order: query.order)
        self.session = session
        self.deadline = deadline
        maxBatchDocuments = batchDocuments
        batchLimit = BatchLimit(maximum: batchDocuments)
        (startedAt, lastUse, lastReply) = (now, now, now)
    }

    mutating func add(_ source: ReplicaSearch) {
        sources.append(source)
        merger.addSource()
    }

    /// Abandons all searches, so that searches at QUORUM can continue after the last hit. A count
    /// starts again, because it has merged groups instead of keys and has returned nothing.
    mutating func raiseToQuorum(hashSeed: UInt64) {
        isAtQuorum = true
        for index in sources.indices { abandon(index) }
        guard query.grouping != nil else { return }
        (sources, merger) = ([], HitMerger(sources: 0, order: query.order))
        counts = CountTable(seed: hashSeed)
        (collectedBytes, reservedBytes) = (0, 0)
    }

    mutating func markMissing(_ partitions: PartitionSet, _ reason: GrepSummary.IncompleteReason) {
        guard !partitions.isEmpty else { return }
        missing.formUnion(partitions)
        summary.reasons.insert(reason)
    }

    func source(of search: UInt64) -> Int? { sources.firstIndex { $0.search == search } }

    /// Adds a replica's batch to the merge. The caller must reassign the partitions that the
    /// replica skipped.
    mutating func receive(_ batch: GrepBatchMessage, from index: Int, now: Instant) {
        sources[index].isWaiting = false
        sources[index].batchesReceived += 1
        sources[index].maxLatency = max(sources[index].maxLatency, now - sources[index].requestedAt)
        sources[index].partitions.subtract(batch.skipped.partitions)
        if let last = batch.hits.lastPosition(in: query.order) { sources[index].last = last }
        merger.append(batch.hits, from: index)
        sources[index].neededBytes = batch.neededBytes
        if batch.neededBytes == 0, isAtQuorum || !query.sumsAtOwners,
            (1...Self.batchBytes).contains(batch.hits.memory)
        {
            sources[index].allowance = min(sources[index].allowance, SearchTask.maxPrefetchBytes)
        }
        if batch.isTruncated, let key = batch.hits.lastKey {
            markMissing(PartitionSet([Partition(of: key)]), .bytes)
        }
        // Statistics describe whole segments and index blocks, and so the keys of all users.
        if query.scope == nil { summary.add(batch.work, of: sources[index].owner) }
        if sources[index].hedgeOf == nil {
            guard batch.state != .timedOut else { return stop() }
            if batch.state == .byteLimitReached || batch.isBudgetExhausted {
                markMissing(sources[index].partitions, .bytes)
            }
        }
        if batch.state.isFinal { end(index) }
    }

    /// The query to send to the replica that searches `partitions`. It keeps only those of the
    /// client's minimum key versions whose keys are in these partitions.
    func query(about partitions: PartitionSet) -> GrepQuery {
        var query = query
        query.restriction = query.scope.map(GrepRestriction.init(onReplicas:))
        (query.partitions, query.renewsTimeout) = (nil, false)
        if isAtQuorum { query.consistency = .quorum }
        query.prepareForCounting()
        query.atLeast.removeAll { !partitions.contains(Partition(of: $0.key)) }
        return query
    }

    /// Records that an owner has no record of keys that the query requires at a minimum version.
    /// Once all owners of a key report this, the key counts as deleted, as it would for a read, and
    /// the requirement is dropped.
    mutating func recordKeys(
        missing keys: [GrepvineKey], at owner: NodeID, among owners: (GrepvineKey) -> [NodeID]
    ) {
        let required = Set(query.atLeast.map(\.key))
        for key in keys where required.contains(key) { missingAt[key, default: []].insert(owner) }
        query.atLeast.removeAll { seen in
            missingAt[seen.key].map { owners(seen.key).allSatisfy($0.contains) } ?? false
        }
    }

    /// Marks a search as finished; no more batches are expected from it.
    mutating func end(_ index: Int) {
        guard !sources[index].isFinished else { return }
        sources[index].isFinished = true
        sources[index].isWaiting = false
        merger.finish(index)
    }

    mutating func wait(for index: Int, since now: Instant, until deadline: Instant) {
        sources[index].isWaiting = true
        sources[index].requestedAt = now
        sources[index].deadline = deadline
    }

    /// Indexes of the searches from which the merge needs another batch that has not been requested
    /// yet.
    var sourcesToFetch: [Int] {
        merger.drainedSources.filter { !sources[$0].isWaiting && !sources[$0].isFinished }
    }

    /// Removes and returns up to one batch of hits in order, stopping at the end of the page or
    /// where a replica could still deliver an earlier key. Entries that only report an unreadable
    /// or untested value are counted instead of returned.
    mutating func take() -> HitList {
        var hits = HitList()
        var lastLine = 0
        var lastReported: GrepPosition?
        let usesWindow = isAtQuorum && confirming == nil
        while !isFull(hits), !isDone,
            usesWindow ? window.moveNext(to: &hits) : merger.moveNext(to: &hits)
        {
            entriesTaken += 1
            if query.grouping != nil, confirming == nil {
                count(hits)
                hits.removeLast()
                continue
            }
            let totals = hits.entries[hits.count - 1].totals
            let isReported =
                totals.encodings.isReported && confirming == nil
                && query.target != .unreadableValues
            if isReported, totals.matchingLines == 0, !summary.limitReached {
                summary.count(totals.encodings)
                lastReported = hits.lastPosition(in: query.order)
                hits.removeLast()
            } else if let line = admitLast(of: &hits) {
                if isReported { summary.count(totals.encodings) }
                (lastLine, lastReported) = (line, nil)
                hits.anticipate(maxBytes: Self.batchBytes, maxHits: batchLimit.documents)
            } else {
                hits.removeLast()
                endPage()
            }
        }
        if let lastReported {
            position = lastReported
        } else if var last = hits.lastPosition(in: query.order), let hit = hits.entries.last {
            let earlier = start?.precedes(last) == false ? start?.matchingLines ?? 0 : 0
            (last.line, last.matchingLines) = (lastLine, earlier + hit.totals.matchingLines)
            position = last
        }
        if isStopping, !isDone {
            // Hits still buffered in the merger are not returned, so their partitions are
            // incomplete.
            for index in sources.indices where merger.hasBufferedHits(index) {
                markMissing(sources[index].partitions, .deadline)
            }
            markMissing(window.partitions, .deadline)
        }
        let isExhausted = sources.allSatisfy(\.isFinished) && merger.isFinished && window.isEmpty
        if isStopping || isExhausted { isDone = true }
        return hits
    }

    /// Adds the only entry of `hits`, which is a group or at QUORUM a document, to the counts.
    private mutating func count(_ hits: HitList) {
        if isAtQuorum {
            hits.forEachLine(ofHit: 0) { counts.add(name: $0.text, $0.number) }
        } else {
            let sum = merger.lastSum
            hits.bytes.withUnsafeBytes { counts.add(name: hits.entries[0].key(in: $0), sum) }
        }
        collectedBytes = counts.memory
    }

    /// Returns whether `hits` fill a batch.
    func isFull(_ hits: borrowing HitList) -> Bool {
        hits.isFull(maxBytes: Self.batchBytes, maxHits: batchLimit.documents)
    }

    /// Counts the last of `hits` towards the page, and truncates it so that the page has at most
    /// `limit` matching lines. Returns nil if the page has no room for it. Otherwise returns the
    /// number of the last matching line kept if the hit was truncated, or else 0.
    private mutating func admitLast(of hits: inout HitList) -> Int? {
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

    private mutating func endPage() {
        summary.limitReached = true
        isDone = true
    }

    /// The summary to send with the last batch.
    func finalSummary() -> GrepSummary {
        var final = summary
        if query.grouping != nil, isDone { counts.summarize(query, in: &final) }
        if final.unreadableValues > 0 { final.reasons.insert(.unreadable) }
        final.missing = missing.elements
        final.nodeStats.sort { $0.node < $1.node }
        return final
    }

    /// Whether no partition was searched because all replicas were overloaded.
    var wasRejected: Bool {
        missing.count == query.partitions?.count ?? Partition.count
            && summary.reasons == [.overloaded]
    }

    /// Stops the grep at its deadline. The results end where a replica could still have delivered
    /// an earlier key, so a cursor can resume there without skipping hits.
    mutating func stop() {
        isStopping = true
        for source in sources where !source.isFinished && source.hedgeOf == nil {
            markMissing(source.partitions, source.isDeferred ? .stale : .deadline)
        }
        summary.reasons.insert(.deadline)
    }
}

extension GrepSummary {
    fileprivate mutating func count(_ encodings: GrepEncodings) {
        if encodings.isUnreadable { unreadableValues += 1 }
        if encodings.contains(.untested) { untestedValues += 1 }
        if encodings.contains(.untimed) { untimedValues += 1 }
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
    /// The slow searches that have not been hedged yet.
    func slowSources(minDelay: Duration, now: Instant) -> [ReplicaSearch] {
        sources.filter { isSlow($0, minDelay: minDelay, now: now) && !$0.wasHedged }
    }

    /// Whether the search has waited for a batch for at least `minDelay` and three times as long as
    /// the slowest reply from another replica.
    func isSlow(_ source: ReplicaSearch, minDelay: Duration, now: Instant) -> Bool {
        source.isWaiting && source.hedgeOf == nil && !source.isDeferred
            && source.requestedAt + hedgeDelay(for: source, minDelay: minDelay) <= now
    }

    /// Whether other replicas may replace a slow search. A search on all owners skips at most one
    /// owner, because a single remaining owner could lack an acknowledged key.
    func mayHedge(_ source: ReplicaSearch) -> Bool {
        !query.options.searchesAllOwners
            || !sources.contains { $0.wasHedged && $0.owner != source.owner }
    }

    /// The earliest time at which a waiting search becomes slow.
    func nextHedgeTime(minDelay: Duration) -> Instant? {
        sources.filter { $0.isWaiting && $0.hedgeOf == nil && !$0.isDeferred && !$0.wasHedged }
            .map { $0.requestedAt + hedgeDelay(for: $0, minDelay: minDelay) }.min()
    }

    private func hedgeDelay(for source: ReplicaSearch, minDelay: Duration) -> Duration {
        let others = sources.filter { $0.owner != source.owner }.map(\.maxLatency).max()
        return max(minDelay, (others ?? .zero) * 3)
    }

    mutating func markHedged(_ search: UInt64) {
        if let index = source(of: search) { sources[index].wasHedged = true }
    }

    /// Decides the race between a slow search and its hedges (duplicates on other replicas) after a
    /// batch from the search at `index`. Returns the searches that lost and whether the hedges won.
    mutating func resolveHedge(_ index: Int, _ batch: GrepBatchMessage) -> (
        lost: [ReplicaSearch], won: Bool
    ) {
        let source = sources[index]
        let hasResult = !batch.hits.isEmpty || batch.state.isFinal
        guard let slow = source.hedgeOf else {
            // Skipped partitions are reassigned, so the hedges would search them a second time.
            let hasWon = hasResult || !batch.skipped.isEmpty
            return (hasWon ? dropHedges(of: source.search) : [], false)
        }
        let isComplete =
            batch.skipped.isEmpty && !batch.isBudgetExhausted
            && (batch.state == .inProgress || batch.state == .complete)
        guard isComplete else { return (dropHedges(of: slow), false) }
        if hasResult { sources[index].hasResult = true }
        guard sources.allSatisfy({ $0.hedgeOf != slow || $0.hasResult }),
            let loser = self.source(of: slow)
        else { return ([], false) }
        promoteHedges(of: slow)
        let lost = sources[loser]
        abandon(loser)
        return ([lost], true)
    }

    /// Turns the hedges of an ended search into regular searches. Returns false if it had none.
    @discardableResult
    mutating func promoteHedges(of search: UInt64) -> Bool {
        var hasHedges = false
        for index in sources.indices where sources[index].hedgeOf == search {
            sources[index].hedgeOf = nil
            hasHedges = true
        }
        return hasHedges
    }

    /// Ends the hedges of a search after they lost or failed, and discards their hits. Returns
    /// those that must be cancelled.
    mutating func dropHedges(of search: UInt64) -> [ReplicaSearch] {
        var dropped: [ReplicaSearch] = []
        for index in sources.indices where sources[index].hedgeOf == search {
            if !sources[index].isFinished { dropped.append(sources[index]) }
            end(index)
            merger.discardBuffered(index)
            sources[index].hedgeOf = nil
            sources[index].partitions = PartitionSet()
        }
        return dropped
    }
}

/// Quorums of a grep's searches (rule G5).
///
/// Every search at QUORUM starts after the last key merged. The searches that have not failed
/// therefore all cover the remaining keys, and a partition has its quorum if enough distinct owners
/// were assigned it since its owners last changed.
extension CoordinatedGrep {
    /// The owners that count towards the quorum of a partition, apart from the search `ignored`.
    func voters(of partition: Partition, in topology: Topology, ignoring ignored: UInt64?)
        -> [NodeID]
    {
        var voters: [NodeID] = []
        for index in sources.indices
        where sources[index].search != ignored && sources[index].counts(for: partition, topology)
            && !voters.contains(sources[index].owner)
        {
            voters.append(sources[index].owner)
        }
        return voters
    }

    /// Ends a search that failed or lost to its hedges. At QUORUM it no longer counts, and the
    /// search that replaces it finds its buffered hits again.
    mutating func abandon(_ index: Int) {
        end(index)
        guard isAtQuorum else { return }
        merger.discardBuffered(index)
        sources[index].partitions = PartitionSet()
    }

    /// Moves up to one batch of merged hits into the empty window. A hit is confirmed already if a
    /// quorum found the same version.
    mutating func fillWindow(in topology: Topology, quorum: (Partition) -> Int) {
        var hits = HitList()
        var isConfirmed: [Bool] = []
        var voters: [NodeID] = []
        while !isFull(hits), hits.count < GrepQuery.maxKeyVersions, merger.moveNext(to: &hits) {
            let partition = hits.partition(at: hits.count - 1)
            voters.removeAll(keepingCapacity: true)
            for index in merger.lastSources
            where sources[index].counts(for: partition, topology)
                && !voters.contains(sources[index].owner)
            {
                voters.append(sources[index].owner)
            }
            isConfirmed.append(voters.count >= quorum(partition))
        }
        window = ConfirmationWindow(hits, isConfirmed: isConfirmed)
    }

    /// Returns the grep that confirms these hits of the grep `id`. It has no limits of its own.
    func confirmation(of hits: [UnconfirmedHit], for id: UInt64, now: Instant)
        -> CoordinatedGrep
    {
        var query = query(about: PartitionSet())
        (query.limit, query.maxBytes, query.maxReplyBytes) = (nil, nil, nil)
        var confirmation = CoordinatedGrep(
            query: query, start: start, session: session, deadline: deadline,
            batchDocuments: maxBatchDocuments, now: now)
        confirmation.batchLimit = batchLimit
        confirmation.confirming = (id, hits)
        return confirmation
    }

    /// Applies results that were taken from the confirmation of the window.
    mutating func apply(_ results: HitList, of confirmation: CoordinatedGrep) {
        guard !confirmation.isStopping else { return stop() }
        window.apply(
            results, in: query.order, isFinal: confirmation.isDone, missing: confirmation.missing)
        for reason in confirmation.summary.reasons { markMissing(confirmation.missing, reason) }
    }
}

extension CoordinatedGrep.ReplicaSearch {
    /// Whether the search counts towards the quorum of a partition with its present owners.
    fileprivate func counts(for partition: Partition, _ topology: Topology) -> Bool {
        partitions.contains(partition) && !isDeferred && hedgeOf == nil
            && epoch >= topology.changedAt(partition)
    }
}
