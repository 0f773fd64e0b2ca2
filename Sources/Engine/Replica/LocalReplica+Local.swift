import GrepvineDistCore
package import GrepvineStorage

/// What this node can do alone and at once: the synchronous path of the two hottest operations.
extension LocalReplica {
    package enum LocalRead {
        case value(RecordView)
        case absent
        /// Other owners must be asked: start a request.
        case needsOthers
    }

    /// Reads when the level needs no other owner. The record is valid until the next mutation.
    mutating func readLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash, level: Consistency?,
        _ context: inout NodeContext
    ) -> LocalRead {
        guard key.count > 0, key.count <= Key.longest,
            suffices(partition, level ?? context.configuration.readConsistency, context)
        else { return .needsOthers }
        guard let record = load(key, hash, &context), record.isLive(at: context.now.wall) else {
            // It may have found damage, and then this node's word is not enough any more.
            guard suffices(partition, level ?? context.configuration.readConsistency, context)
            else {
                return .needsOthers
            }
            context.metrics.requests += 1
            context.metrics.misses += 1
            return .absent
        }
        context.metrics.requests += 1
        context.metrics.hits += 1
        return .value(record)
    }

    /// This node's own answer is all that the level needs.
    private func suffices(
        _ partition: Partition, _ level: Consistency, _ context: borrowing NodeContext
    ) -> Bool {
        if context.isSoleOwner { return true }
        return (level == .one || context.hasSingleCopies && context.time.isKnown)
            && context.isOwner(of: partition) && partitions.countsForQuorum(partition)
    }

    /// Whether GET or SET looks at the store at once, so that prefetching pays. Otherwise
    /// that happens when other owners have answered.
    func usesStoreAtOnce(readingAt level: Consistency?, _ context: borrowing NodeContext) -> Bool {
        context.routes.ownerCount <= 1 || store.hasLongRecords
            || (level ?? context.configuration.readConsistency) == .one
    }

    package enum LocalWrite {
        case written
        case overloaded
        case needsOthers
    }

    /// Writes when this node is the only owner of the key.
    mutating func writeLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, expiry: WallTime?, level: Consistency?,
        _ context: inout NodeContext
    ) -> LocalWrite {
        guard key.count > 0, key.count <= Key.longest, value.count <= context.limits.value else {
            return .needsOthers
        }
        guard context.isSoleOwner else {
            return writeOnlyCopy(key, partition, hash, value: value, expiry: expiry, &context)
        }
        let outcome = mergeAsSoleOwner(key, hash, value: value, expiry: expiry, &context)
        switch outcome {
        case .accepted, .identical:
            context.metrics.requests += 1
            context.metrics.writes += 1
            return .written
        case .overloaded:
            context.metrics.requests += 1
            context.metrics.overloaded += 1
            return .overloaded
        // The stored version is from a clock ahead of ours: write above it the long way (W2).
        case .superseded, .evicted, .differing: return .needsOthers
        }
    }

    /// Writes a key's only replica in a cluster of several nodes. Others may take part in
    /// operations on the key, so the record passes the checks that every owner makes.
    private mutating func writeOnlyCopy(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, expiry: WallTime?, _ context: inout NodeContext
    ) -> LocalWrite {
        guard context.hasSingleCopies, context.isOwner(of: partition),
            partitions.countsForQuorum(partition),
            context.time.mayStamp, value.count <= Writes.longestOrdinary
        else { return .needsOthers }
        let source = RecordWriter.Source(
            key: key, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: .bytes, partition: partition, value: value)
        let answer = withUnsafeTemporaryAllocation(byteCount: source.size, alignment: 8) { bytes in
            let start = bytes.baseAddress.unsafelyUnwrapped
            RecordWriter.write(source, at: start, withChecksum: false)
            return merge(RecordView(start: start), hash, expected: nil, ballot: nil, &context)
        }
        // Whatever else it says, the write goes its long way, with a version of its own.
        guard answer == .accepted else { return .needsOthers }
        context.metrics.requests += 1
        context.metrics.writes += 1
        return .written
    }
}
