package import GrepvineDistCore
import GrepvineStorage

/// The source's side of copying a partition, for recovery or for a move.
extension LocalReplica {
    /// Serves one page of a partition. Returns the encoded reply, or nil if the peer must ask again
    /// after its timeout.
    ///
    /// - Parameter awaitsPurge: Whether this replica is in a purge round of the partition.
    package func handlePull(
        _ request: RecoveryPullMessage, epoch: UInt64, resetLimit: HybridTimestamp? = nil,
        awaitsPurge: Bool = false, _ context: NodeContext
    ) -> [UInt8]? {
        let partition = request.partition
        guard context.isOwner(of: partition), context.admits(epoch: epoch, for: partition) else {
            return RecoveryPullReplyMessage(status: .notOwner, horizon: .none).encoded()
        }
        context.assertCurrent(epoch: epoch, for: partition)
        // A member without a lease cannot tell yet whether it has the records. They may be stale,
        // but the peer would give up the partition if it took them for lost (rule M7).
        guard partitions.lease.isHeld else {
            return RecoveryPullReplyMessage(status: .notOwner, isRecovering: true, horizon: .none)
                .encoded()
        }
        // Serve no page while a transaction on this partition is unresolved: the recovering peer
        // has lost the transaction's locks (intents) and could miss its writes.
        let now = context.now.instant
        let timeouts = context.timeouts
        if request.purpose == .recovery,
            promises.hasUnresolvedTransaction(
                partition, after: now - timeouts.operation * 3, before: now - timeouts.retry * 2)
        {
            return nil
        }
        if request.purpose == .copy { moves.delayPurge(of: partition, context) }
        adoptHorizon(request.horizon, of: partition, context)
        var reply = RecoveryPullReplyMessage(
            status: .page, isRecovering: state(of: partition, context).isRecovering,
            horizon: horizons[partition])
        if !reply.isRecovering { assertMayVote(on: partition) }
        reply.isServingClients = context.isServingClients
        reply.resetLimit = resetLimit
        reply.condition = condition(of: partition, context)
        reply.withholdsRoots = !withheld.uncopiedOwners(of: partition, context).isEmpty
        defer {
            costlyInvariant(
                request.purpose != .catchUp || request.cursor > 0 || reply.status == .draining
                    || moves.drainLimit(of: partition).map {
                        promises.hasPromise(in: partition, upTo: $0)
                    } != true, rule: "M3",
                "a catch-up of \(partition) begins before the earlier promises have ended")
        }
        // A learner that misses a purge must drop its copy, and would then be absent from the
        // joint quorum (rule M8).
        let isTooEarly = request.purpose == .copy ? awaitsPurge : isDraining(for: request, context)
        if request.cursor == 0, isTooEarly {
            reply.status = .draining
        } else if request.cursor == 0, store.digest(of: partition) == request.digest {
            reply.status = .equal
            reply.evictions = evictions(of: partition)
        } else if request.fingerprints == nil {
            reply.status = .differs
        } else {
            return page(for: request, reply, context)
        }
        return reply.encoded()
    }

    /// Whether a proposer that prepared before the joint phase may still write (rule M3).
    private func isDraining(for request: RecoveryPullMessage, _ context: NodeContext) -> Bool {
        guard request.purpose == .catchUp,
            !context.configuration.plantedBugs.contains(.undrainedPromises),
            let limit = moves.drainLimit(of: request.partition)
        else { return false }
        return promises.hasPromise(in: request.partition, upTo: limit)
    }

    private func page(
        for request: RecoveryPullMessage, _ reply: RecoveryPullReplyMessage, _ context: NodeContext
    ) -> [UInt8] {
        let partition = request.partition
        let limit = pageBytes(for: request, context)
        let known = Set(request.fingerprints ?? [])
        func isKnown(_ record: RecordView) -> Bool {
            !known.isEmpty && known.contains(store.name(of: record))
        }
        if store.hasColdValues {
            // Prefetch the page's cold values, so that the disk reads run in parallel.
            var size = 0
            _ = store.scan(from: request.cursor, in: partition) { record in
                guard !isKnown(record) else { return true }
                record.fetch()
                size += record.originalSize
                return size < limit
            }
        }
        var reply = reply
        var records: [UInt8] = []
        var corrupt: [GrepvineKey] = []
        let listsSkippedKeys = store.hasEvicted
        reply.next = store.scan(from: request.cursor, in: partition) { record in
            if isKnown(record) {
                if listsSkippedKeys {
                    reply.skippedKeys.append(RecordStore.evictionKeyID(of: record.key))
                }
            } else if let record = store.original(of: record) {
                if records.isEmpty, known.isEmpty {
                    records.reserveCapacity(
                        min(limit, store.keys(in: partition) * record.size) + record.size)
                }
                records.append(contentsOf: record.encoded)
                if context.evicts { reply.frequencies.append(store.frequency(of: record)) }
            } else {
                corrupt.append(GrepvineKey(Array(record.key)))
            }
            return records.count + reply.skippedKeys.count * 8 < limit
        }
        dropCorrupt(corrupt, context)
        reply.condition = condition(of: partition, context)
        if request.purpose == .recovery {
            context.metrics.syncBytes += UInt64(records.count)
        } else {
            context.metrics.rebalance.sentBytes += UInt64(records.count)
            reply.isRecovering = state(of: partition, context).isRecovering
        }
        if reply.next == nil { reply.evictions = evictions(of: partition) }
        return reply.encoded(with: records)
    }

    private func pageBytes(for request: RecoveryPullMessage, _ context: NodeContext) -> Int {
        let usual = request.purpose.kind.pageBytes(context)
        // Each request repeats the fingerprints, so keep a page several times as large as they are.
        // The record that ends the page must still fit into the frame.
        let most = context.clusterMaxValueSize > 8 << 20 ? 512 << 10 : 4 << 20
        return max(usual, min(32 * (request.fingerprints?.count ?? 0), most))
    }

    private func evictions(of partition: Partition) -> EvictionList {
        let history = store.evictions(of: partition)
        return EvictionList(floor: history.floor, entries: history.entries)
    }

    /// The fingerprints of the partition's records, up to the number that a request can carry.
    func fingerprints(of partition: Partition) -> [UInt64] {
        var fingerprints: [UInt64] = []
        store.forEachRecord(in: partition) {
            fingerprints.append(store.name(of: $0))
        }
        // The order of the records differs between processes.
        return Array(fingerprints.sorted().prefix(RecoveryPullMessage.maxFingerprints))
    }
}
