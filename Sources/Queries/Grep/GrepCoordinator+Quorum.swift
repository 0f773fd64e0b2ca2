import GrepvineDistCore
import GrepvineReplication
import GrepvineScan
import GrepvineStorage

/// Grep at QUORUM (rule G5, docs/design/grep.md).
///
/// A read quorum of each partition is searched, so one of the replicas has every acknowledged
/// write. A replica that does not report a hit may have a newer version that does not match, so the
/// hits on which the quorum disagrees are confirmed by a second grep of only those keys.
extension GrepCoordinator {
    /// The number of greps that this node coordinates for clients.
    package var clientStreamCount: Int { streams.values.count { $0.confirming == nil } }

    private static func quorum(
        of partition: Partition, _ topology: Topology, _ bugs: PlantedBugs
    ) -> Int {
        bugs.contains(.singleReplicaGreps) ? 1 : topology.repliesNeeded(at: .quorum, for: partition)
    }

    /// Picks the live owners that each partition needs to complete its quorum. Also returns the
    /// partitions for which too few are left.
    ///
    /// - Parameter replaced: A slow search that the new ones may replace.
    func assignQuorums(
        _ partitions: PartitionSet, of stream: CoordinatedGrep, excluding: [NodeID],
        replacing replaced: UInt64? = nil, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        guard let topology = context.topology else { return ([:], partitions) }
        let elements = partitions.elements
        var owners = OwnerRanking(
            topology, for: elements, excluding: excluding, hedging, context, replica)
        var missing = PartitionSet()
        for partition in elements {
            let voters = stream.voters(of: partition, in: topology, ignoring: replaced)
            let quorum = Self.quorum(of: partition, topology, context.configuration.plantedBugs)
            let count = max(0, quorum - voters.count)
            if !owners.assign(partition, count: count, isAlone: false, except: voters) {
                missing.insert(partition)
            }
        }
        return (owners.assignments, missing)
    }

    /// Confirms merged hits until the first one may be returned, or a replica has to reply.
    mutating func confirmHits(
        of id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        while streams[id]?.window.isReady == false {
            if let confirmation = streams[id]?.confirmationID {
                guard collect(confirmation, for: id, &context) else { return }
            } else {
                guard streams[id]?.window.isEmpty == true, fillWindow(of: id, &context, replica)
                else { return }
            }
        }
    }

    /// Fills the window, and starts its confirmation if it needs one. Returns whether there were
    /// any hits.
    private mutating func fillWindow(
        of id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        guard let topology = context.topology else { return false }
        let bugs = context.configuration.plantedBugs
        streams[id]?.fillWindow(in: topology) {
            bugs.contains(.unconfirmedHits) ? 0 : Self.quorum(of: $0, topology, bugs)
        }
        guard let window = streams[id]?.window, !window.isEmpty else { return false }
        let hits = window.unconfirmed
        guard !hits.isEmpty, streams[id]?.isStopping == false else { return true }
        let confirmationID = context.nextID()
        let confirmation = streams[id]?.confirmation(of: hits, for: id, now: context.now.instant)
        streams[confirmationID] = confirmation
        streams[id]?.confirmationID = confirmationID
        context.metrics.grep.confirmations += 1
        context.metrics.grep.unconfirmedHits += UInt64(hits.count)
        let partitions = PartitionSet(hits.map { Partition(of: $0.key) })
        search(partitions, after: nil, for: confirmationID, &context, replica)
        scheduleTimer(confirmationID, &context)
        return true
    }

    /// Applies the results that a confirmation has ready. Returns false if it has to wait.
    private mutating func collect(
        _ confirmationID: UInt64, for id: UInt64, _ context: inout NodeContext
    ) -> Bool {
        guard let results = streams[confirmationID]?.take(),
            let confirmation = streams[confirmationID]
        else { return false }
        streams[id]?.apply(results, of: confirmation)
        context.metrics.grep.supersededHits += UInt64(results.count)
        if confirmation.isDone {
            streams[id]?.confirmationID = nil
            closeStream(confirmationID, &context)
            return true
        }
        return !results.isEmpty
    }
}

extension LocalReplica {
    /// Returns the keys of a confirmation whose state here supersedes the hit, by the rules of a
    /// quorum read. A partition in which the replica cannot tell is added to `skipped`.
    func newerVersions(
        than hits: [GrepQuery.KeyVersion], in order: GrepQuery.Order,
        skipped: inout SkippedPartitions,
        _ context: borrowing NodeContext
    ) -> [NewerVersion] {
        var versions: [NewerVersion] = []
        for hit in hits {
            let partition = Partition(of: hit.key)
            // Unlike a read, this does not protect the record from eviction.
            let record = store.find(hit.key)
            let reply = hit.key.bytes.withUnsafeBytes { readReply($0, record, partition, context) }
            // A grep does not wait for transactions, nor for their recovery.
            if reply.isProvisional ? promises.hasProvisionalKeys(in: partition) : reply.isRecovering
            {
                skipped.unavailable.insert(partition)
                skipped.stale.remove(partition)
            }
            // Versions up to the stable point were flushed, or deleted and purged (rule T4).
            let version = reply.state == .absent ? .upperBound(reply.stablePoint) : reply.version
            guard version > hit.version else { continue }
            // In an order by time the newer version has its own place, so the hit is withdrawn.
            if order.rank(of: version.clock) != order.rank(of: hit.version.clock) {
                versions.append(
                    NewerVersion(
                        key: hit.key, version: .upperBound(hit.version.clock), location: nil))
                continue
            }
            let location = reply.state == .value ? record.map(RecordLocation.init(of:)) : nil
            versions.append(NewerVersion(key: hit.key, version: version, location: location))
        }
        let declined = skipped.partitions
        return versions.filter { !declined.contains(Partition(of: $0.key)) }
    }
}
