package import GrepvineDistCore
package import GrepvineStorage

/// Synchronous reads and writes for the cases that need no other owner.
extension LocalReplica {
    /// The result of trying to serve a read from the local replica alone.
    package enum LocalRead {
        case value(RecordView)
        case absent
        /// The local replica is not enough; the caller must start a coordinated read.
        case needsCoordinator
    }

    /// Reads a key if the consistency level needs no other owner. The returned record is valid
    /// until the next read or mutation of the store.
    package mutating func readLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash, level: Consistency?,
        _ context: inout NodeContext
    ) -> LocalRead {
        guard Key.isValid(key),
            canReadLocally(partition, level ?? context.configuration.readConsistency, context)
        else { return .needsCoordinator }
        if promises.isLocked(hash),
            level ?? context.configuration.readConsistency != .one
        {
            return .needsCoordinator
        }
        guard let record = load(key, hash, &context), record.isLive(at: context.now.wall) else {
            // `load` may have found a corrupt record and started recovery, so check again.
            guard canReadLocally(partition, level ?? context.configuration.readConsistency, context)
            else {
                return .needsCoordinator
            }
            context.countRequest(for: key)
            context.metrics.misses += 1
            return .absent
        }
        context.countRequest(for: key)
        context.metrics.hits += 1
        return .value(record)
    }

    /// Whether the local replica alone satisfies the consistency level.
    private func canReadLocally(
        _ partition: Partition, _ level: Consistency, _ context: borrowing NodeContext
    ) -> Bool {
        if context.isSoleOwner { return true }
        return
            (level == .one && !context.isJoint(partition)
            || context.isUnreplicated(partition) && context.time.isKnown)
            && context.isOwner(of: partition) && partitions.countsForQuorum(partition)
    }

    /// Whether a GET or SET accesses the store immediately, so that prefetching pays off. Otherwise
    /// the access happens after other owners have replied.
    package func accessesStoreImmediately(
        readingAt level: Consistency?, _ context: borrowing NodeContext
    )
        -> Bool
    {
        context.routes.maxOwnerCount <= 1 || store.hasLargeRecords
            || (level ?? context.configuration.readConsistency) == .one
    }

    /// The result of trying to apply a write to the local replica alone.
    package enum LocalWrite {
        case written
        case overloaded
        case needsCoordinator
    }

    /// Writes a value if this node is the only owner of the key.
    package mutating func writeLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, contentType: ContentType = .bytes, expiry: WallTime?,
        level: Consistency?, _ context: inout NodeContext
    ) -> LocalWrite {
        guard Key.isValid(key), value.count <= context.limits.maxValueSize
        else {
            return .needsCoordinator
        }
        guard context.isSoleOwner else {
            return writeSingleReplica(
                key, partition, hash, value: value, contentType, expiry: expiry, &context)
        }
        let outcome = mergeAsSoleOwner(
            key, hash, value: value, contentType, expiry: expiry, &context)
        switch outcome {
        case .accepted, .identical:
            context.countRequest(for: key)
            context.metrics.writes += 1
            return .written
        case .overloaded:
            context.countRequest(for: key)
            context.metrics.overloaded += 1
            return .overloaded
        // The stored version came from a clock ahead of ours. The general path retries with a
        // higher version (rule W2).
        case .superseded, .evicted, .conflictingValue: return .needsCoordinator
        }
    }

    /// Writes all records of a transaction or none (docs/design/storage.md). The node must be the
    /// only member of its cluster. Returns the reason if nothing was written.
    mutating func writeLocally(
        batch records: [Record], _ admission: WriteAdmission, _ context: inout NodeContext
    ) -> Failure? {
        let size = RecordStore.size(ofBatch: records)
        guard size <= RecordStore.maxBatchSize else {
            let cause = "transaction writes \(size) bytes, the limit is \(RecordStore.maxBatchSize)"
            return Failure(.tooLarge, cause: cause, outcome: .notApplied)
        }
        let hashes = records.map { record in
            record.key.bytes.withUnsafeBytes {
                store.hash(of: $0, partition: Partition(of: record.key))
            }
        }
        let isTooOld = zip(records, hashes).contains {
            horizons.rejects($0.version.clock, in: $1.partition)
        }
        switch isTooOld ? nil : mergeAsSoleOwner(batch: records, hashes, admission) {
        case .accepted?:
            for (record, hash) in zip(records, hashes)
            where record.kind == .value && blockedKeys.contains(hash) {
                context.events.append(.awaitedKeyWritten(hash))
            }
            return nil
        case .overloaded?:
            context.metrics.overloaded += 1
            return context.outOfSpace
        case nil, .superseded?, .evicted?, .identical?, .conflictingValue?:
            let cause = "conflict with a concurrent write to one of the transaction's keys"
            return Failure(.conflict, cause: cause, outcome: .notApplied)
        }
    }

    /// Writes the only replica of a key in a multi-node cluster. Other nodes can run atomic
    /// commands on the key, so the record is checked as usual against Paxos promises and the
    /// tombstone purge horizon.
    private mutating func writeSingleReplica(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, _ contentType: ContentType, expiry: WallTime?,
        _ context: inout NodeContext
    ) -> LocalWrite {
        guard context.isUnreplicated(partition), context.isOwner(of: partition),
            partitions.countsForQuorum(partition), !promises.isLocked(hash),
            context.time.canAssignVersions, value.count <= WritePath.maxFastPathValueSize
        else { return .needsCoordinator }
        let source = RecordWriter.Source(
            key: key, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: contentType, partition: partition, value: value)
        let reply = withUnsafeTemporaryAllocation(byteCount: source.size, alignment: 8) { bytes in
            let start = bytes.baseAddress.unsafelyUnwrapped
            RecordWriter.write(source, at: start, withChecksum: false)
            return merge(RecordView(start: start), hash, expected: nil, ballot: nil, &context)
        }
        // For any other reply, fall back to the general path, which assigns a new version.
        guard reply == .accepted else { return .needsCoordinator }
        context.countRequest(for: key)
        context.metrics.writes += 1
        return .written
    }
}
