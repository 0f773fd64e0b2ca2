import GrepvineDistCore
import GrepvineSearch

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
    func confirmation(of hits: [GrepQuery.KeyVersion], for id: UInt64, now: Instant)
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
