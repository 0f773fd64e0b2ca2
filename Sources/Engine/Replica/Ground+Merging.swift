import GrepvineDistCore
import GrepvineStorage

/// The one door to this node's store for records that it has a say about: it is one owner among
/// others, whoever coordinates a write.
extension Ground {
    /// Merges a record in its stored form into this node's store: the local replica is just
    /// another owner.
    mutating func merge(
        _ record: [UInt8], expected: Version?, ballot: Version? = nil
    ) -> WriteCoordinator.Reply {
        var record = record
        if configuration.plantedBug == .equalVersionDifferentBytes { Self.damage(&record) }
        return record.withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else {
                return .refused(.badRequest)
            }
            // What others refuse for its stamp, this node must not take either (V3).
            guard clock.observe(view.version.clock, at: now.wall) else {
                return .refused(.clockSkew)
            }
            return merge(view, store.hash(of: view), expected: expected, ballot: ballot)
        }
    }

    /// Changes the last byte of the value, if there is one.
    private static func damage(_ record: inout [UInt8]) {
        let value = record.withUnsafeBytes { RecordView(start: $0.baseAddress!).valueStart }
        guard let end = record.lastIndex(of: UInt8(ascii: "\n")), end > value else { return }
        record[end - 1] ^= 1
    }

    mutating func merge(
        _ record: RecordView, _ hash: KeyHash, expected: Version?, ballot: Version?
    ) -> WriteCoordinator.Reply {
        guard isOwner(of: hash.partition) else { return .notOwner(epoch: topology?.epoch ?? 0) }
        if fenceTable.stops(record.clock, in: hash.partition),
            store.find(record.key, hash)?.version != record.version,
            configuration.plantedBug != .replayAfterPurge
        {
            return answerBehindFence(record, hash, expected: expected)
        }
        let promise = promises.isEmpty ? nil : promises.ballot(of: hash)
        if let promise, let reply = answer(record, hash, promising: promise, to: ballot) {
            return reply
        }
        switch store.merge(record, hash: hash, ifNotAbove: expected) {
        case .accepted, .identical:
            if !awaited.isEmpty, !record.isTombstone, awaited.contains(hash) {
                events.append(.arrived(hash))
            }
            // Also a later operation ends it, however it comes: what that has made does not contain
            // the one that was promised, which must not count as written over any more.
            if let promise,
                promise == record.version || ballot == record.version
                    || promise < record.version && record.version.isOperation
            {
                promises.end(upTo: record.version, of: hash)
            } else if promise != nil {
                promises.took(record.version, of: hash)
            }
            return isInSync(hash.partition) ? .accepted : .held
        // What came over the operation's write is newer, and nothing else came in since it read.
        case .superseded where promise == record.version:
            promises.end(upTo: record.version, of: hash)
            store.noteOvertaken(record.version)
            return isInSync(hash.partition) ? .accepted : .held
        case .differing:
            reused(record)
            return .refused(.badRequest)
        // Something as new or newer was here: a hint has nothing to bring.
        case .evicted(let limit): return refused(record, behind: limit)
        case .superseded(let version):
            return configuration.plantedBug == .countSupersededAsAck
                ? .accepted : superseded(record, by: version)
        case .overloaded:
            metrics.overloaded += 1
            // Others may take it later than they compare with this node.
            noteMissed(record.partition, delay: configuration.repair.settling)
            return .overloaded
        }
    }

    /// Merges a record that this node stamped by its clock, and kept back while other owners took
    /// it. It was above all that was here then, so what is newer now has come since. That counts as
    /// having overwritten it, unless an operation may have read what was here in between (W2).
    mutating func mergeOwn(_ record: RecordView, _ hash: KeyHash) -> WriteCoordinator.Reply {
        settled(merge(record, hash, expected: nil, ballot: nil), record, hash)
    }

    mutating func mergeOwn(_ record: [UInt8]) -> WriteCoordinator.Reply {
        let answer = merge(record, expected: nil)
        return record.withUnsafeBytes { bytes in
            let view = RecordView(start: bytes.baseAddress!)
            return settled(answer, view, store.hash(of: view))
        }
    }

    private mutating func settled(
        _ answer: WriteCoordinator.Reply, _ record: RecordView, _ hash: KeyHash
    ) -> WriteCoordinator.Reply {
        switch answer {
        case .superseded, .forgotten: break
        default: return answer
        }
        guard isInSync(record.partition), promises.certainlyNone(above: record.version, of: hash)
        else { return answer }
        store.noteOvertaken(record.version)
        return .accepted
    }

    /// What the writer of a version hears when something newer is stored: whether it was here
    /// before that came decides whether the write has taken effect (W2).
    func superseded(_ record: RecordView, by newer: Version) -> WriteCoordinator.Reply {
        switch store.held(record.version) {
        case true?: isInSync(record.partition) ? .accepted : .held
        case false?: .superseded(newer)
        // Alone, an owner has seen every write itself.
        case nil: isSoleOwner ? .superseded(newer) : .forgotten(newer)
        }
    }

    /// The reply to a write when nothing is stored but all stamps up to `limit` are refused.
    func refused(_ record: RecordView, behind limit: HybridClock) -> WriteCoordinator.Reply {
        switch superseded(record, by: .limit(limit)) {
        case .superseded: .fenced(limit, isNew: true)
        case .forgotten: .fenced(limit, isNew: false)
        case let ack: ack
        }
    }

    /// A version came with another value than the one that it names here (V2). The first one stays.
    mutating func reused(_ record: RecordView) {
        metrics.versionsReused += 1
        log(
            .error, "version-reused",
            ["partition": .count(record.partition.number), "version": .of(record.version)])
    }

    /// What an owner answers to a write that its fence stops, unless it holds it or something newer
    /// already (T2).
    mutating func answerBehindFence(
        _ record: RecordView, _ hash: KeyHash, expected: Version?
    ) -> WriteCoordinator.Reply {
        let stored = store.find(record.key, hash)?.version
        // It was here, all owners agreed that it is deleted, and it went: as good as held, for
        // whoever only brings others up to it.
        if stored == nil, expected == record.version,
            record.isPurgeable(behind: fenceTable[record.partition].stable)
        {
            return isInSync(record.partition) ? .accepted : .held
        }
        metrics.fences.fencedWrites += 1
        let fence = fenceTable.fence(of: record.partition)
        if let stored, stored.clock > fence { return superseded(record, by: stored) }
        return refused(record, behind: fence)
    }
}
