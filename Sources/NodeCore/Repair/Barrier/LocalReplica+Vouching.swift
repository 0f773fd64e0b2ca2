package import GrepvineDistCore
import GrepvineStorage

/// An owner's answers to the `ReadBarrier` of another.
extension LocalReplica {
    /// The number of keys, and the bytes of keys or records, at which an answer ends.
    static let maxBarrierKeys = 4096
    static let maxBarrierBytes = 512 << 10

    /// The partitions in which this replica counts towards the quorum of a query.
    func vouchablePartitions(_ context: NodeContext) -> PartitionSet {
        let counting = quorumPartitions(context)
        guard promises.hasProvisionalKeys else { return counting }
        return PartitionSet(counting.elements.filter { !promises.hasProvisionalKeys(in: $0) })
    }

    /// - Parameter epoch: The epoch in which the message was sent.
    func answer(_ message: BarrierMessage, epoch: UInt64, _ context: NodeContext)
        -> BarrierReplyMessage
    {
        let partitions = message.partitions.elements
        var declined = message.partitions
        declined.subtract(vouchablePartitions(context))
        if epoch != context.epoch {
            let moved = partitions.filter { !context.admits(epoch: epoch, for: $0) }
            declined.formUnion(PartitionSet(moved))
        }
        guard declined.isEmpty else { return BarrierReplyMessage(answer: .declined(declined)) }
        switch message.step {
        case .compare(let sum, let cut):
            let cut = cut ?? max(context.clock.latest, store.latestDigestChange)
            let digests = store.shortDigests(of: partitions, upTo: cut)
            return BarrierReplyMessage(
                answer: .digests(digests.reduce(0, &+) == sum ? [] : digests, cut: cut))
        case .list(let cursor):
            let page = page(of: partitions, from: cursor)
            return BarrierReplyMessage(
                horizons: HorizonList(page.finished.elements, in: horizons), answer: .page(page))
        case .fetch(let entries):
            return BarrierReplyMessage(
                horizons: HorizonList(partitions, in: horizons),
                answer: records(newerThan: entries, in: message.partitions, context))
        }
    }

    private func page(of partitions: [Partition], from cursor: UInt64) -> BarrierReplyMessage.Page {
        var page = BarrierReplyMessage.Page(hasEvicted: store.hasEvicted)
        var bytes = 0
        func hasRoom() -> Bool {
            page.entries.count < Self.maxBarrierKeys && bytes < Self.maxBarrierBytes
        }
        for partition in partitions {
            let start = KeyHash(bits: cursor).partition == partition ? cursor : 0
            let resume = store.scan(from: start, in: partition) { record in
                let key = GrepvineKey(Array(record.key))
                page.entries.append(BarrierEntry(key: key, version: record.version))
                bytes += record.keyLength
                return hasRoom()
            }
            if let resume { page.cursor = resume } else { page.finished.insert(partition) }
            guard hasRoom() else { break }
        }
        return page
    }

    private func records(
        newerThan entries: [BarrierEntry], in partitions: PartitionSet, _ context: NodeContext
    ) -> BarrierReplyMessage.Answer {
        var states: [BarrierReplyMessage.State] = []
        var records: [UInt8] = []
        for entry in entries {
            let partition = Partition(of: entry.key)
            guard partitions.contains(partition) else { return .declined(partitions) }
            let state = barrierState(of: entry.key)
            if !state.isEvicted, state.version > entry.version, let stored = store.find(entry.key) {
                guard let record = store.original(of: stored) else {
                    dropCorrupt([entry.key], context)
                    return .declined(PartitionSet([partition]))
                }
                guard records.isEmpty || records.count + record.size <= Self.maxBarrierBytes else {
                    break
                }
                records.append(contentsOf: record.encoded)
            }
            states.append(state)
        }
        return .records(states, records)
    }

    /// Returns the state of a key by the rules of a read, without protecting it from eviction.
    func barrierState(of key: GrepvineKey) -> BarrierReplyMessage.State {
        let record = store.find(key)
        guard record?.isTombstone ?? true, store.hasEvicted else {
            return .init(version: record?.version ?? .zero)
        }
        let partition = Partition(of: key)
        guard let limit = key.bytes.withUnsafeBytes({ store.evictionLimit(of: $0, partition) }),
            limit >= record?.clock ?? horizons[partition].stable
        else { return .init(version: record?.version ?? .zero) }
        return .init(version: .upperBound(limit), isEvicted: true)
    }

    /// Whether this replica has this version of the key or a later state. A key without a record
    /// was flushed, or deleted and purged, if the version is not above the stable point (rule T4).
    func reflects(_ version: GrepvineVersion, of key: GrepvineKey) -> Bool {
        let own = barrierState(of: key).version
        return own >= version
            || own == .zero && version.clock <= horizons[Partition(of: key)].stable
    }
}

extension NodeContext {
    /// Whether an owner needs a `ReadBarrier` before it answers a query at this level.
    package func needsBarrier(at level: GrepvineConsistency) -> Bool {
        level != .one && topology?.maxOwnersPerPartition ?? 1 > 1
    }
}
