package import GrepvineDistCore
package import GrepvineStorage

/// What this node can do alone and at once: the synchronous path of the two hottest operations.
extension Node {
    package enum LocalRead {
        case value(RecordView)
        case absent
        /// Other owners must be asked: start a request.
        case needsOthers
    }

    /// Reads when the level needs no other owner. The record is valid until the next mutation.
    package mutating func readLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash, level: Consistency?
    ) -> LocalRead {
        guard key.count > 0, key.count <= Key.longest,
            suffices(partition, level ?? ground.configuration.readConsistency)
        else { return .needsOthers }
        ground.metrics.requests += 1
        guard let record = ground.load(key, hash), record.isLive(at: ground.now.wall) else {
            // It may have found damage, and then this node's word is not enough any more.
            guard suffices(partition, level ?? ground.configuration.readConsistency) else {
                return .needsOthers
            }
            ground.metrics.misses += 1
            return .absent
        }
        ground.metrics.hits += 1
        return .value(record)
    }

    /// This node's own answer is all that the level needs.
    private func suffices(_ partition: Partition, _ level: Consistency) -> Bool {
        if ground.isSoleOwner { return true }
        return (level == .one || ground.hasSingleCopies && ground.time.isKnown)
            && ground.isOwner(of: partition) && ground.isInSync(partition)
    }

    /// Whether GET or SET looks at the store at once, so that prefetching pays. Otherwise
    /// that happens when other owners have answered.
    package func usesStoreAtOnce(readingAt level: Consistency?) -> Bool {
        ground.routes.ownerCount <= 1 || ground.store.hasLongRecords
            || (level ?? ground.configuration.readConsistency) == .one
    }

    package enum LocalWrite {
        case written
        case overloaded
        case needsOthers
    }

    /// Writes when this node is the only owner of the key.
    package mutating func writeLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, expiry: WallTime?, level: Consistency?
    ) -> LocalWrite {
        guard key.count > 0, key.count <= Key.longest, value.count <= ground.limits.value else {
            return .needsOthers
        }
        guard ground.isSoleOwner else {
            return writeOnlyCopy(key, partition, hash, value: value, expiry: expiry)
        }
        ground.metrics.requests += 1
        let outcome = ground.store.merge(
            key: key, hash: hash, version: ground.clock.next(at: ground.now.wall), kind: .value,
            expiry: expiry,
            contentType: .bytes, value: value)
        switch outcome {
        case .accepted, .identical:
            ground.metrics.writes += 1
            return .written
        case .overloaded:
            ground.metrics.overloaded += 1
            return .overloaded
        // The stored version is from a clock ahead of ours: write above it the long way (W2).
        case .superseded, .evicted, .differing: return .needsOthers
        }
    }

    /// Writes a key's only replica in a cluster of several nodes. Others may take part in
    /// operations on the key, so the record passes the checks that every owner makes.
    private mutating func writeOnlyCopy(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        value: UnsafeRawBufferPointer, expiry: WallTime?
    ) -> LocalWrite {
        guard ground.hasSingleCopies, ground.isOwner(of: partition), ground.isInSync(partition),
            ground.time.mayStamp, value.count <= Writes.longestOrdinary
        else { return .needsOthers }
        let source = RecordWriter.Source(
            key: key, version: ground.clock.next(at: ground.now.wall), kind: .value,
            expiry: expiry, contentType: .bytes, partition: partition, value: value)
        let answer = withUnsafeTemporaryAllocation(byteCount: source.size, alignment: 8) { bytes in
            let start = bytes.baseAddress.unsafelyUnwrapped
            RecordWriter.write(source, at: start, withChecksum: false)
            return ground.merge(RecordView(start: start), hash, expected: nil, ballot: nil)
        }
        // Whatever else it says, the write goes its long way, with a version of its own.
        guard answer == .accepted else { return .needsOthers }
        ground.metrics.requests += 1
        ground.metrics.writes += 1
        return .written
    }
}
