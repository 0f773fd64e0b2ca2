import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineStorage

/// Reads and writes that this node serves from its own replica, without a request.
extension Node {
    @inline(__always)
    package func hash(of key: UnsafeRawBufferPointer, partition: Partition) -> KeyHash {
        replica.store.hash(of: key, partition: partition)
    }

    @inline(__always)
    package func hash(of key: GrepvineKey) -> KeyHash { replica.store.hash(of: key) }

    /// Loads the index entries and records of the keys into the CPU's cache.
    @inline(__always)
    package func prefetch(_ keys: [RecordStore.Prefetch]) {
        keys.withUnsafeBufferPointer { replica.store.prefetch($0) }
    }

    /// Whether reads at this level look at the local replica at once, so that prefetching pays off.
    @inline(__always)
    package func accessesStoreImmediately(readingAt level: GrepvineConsistency?) -> Bool {
        replica.accessesStoreImmediately(readingAt: level, context)
    }

    @inline(__always)
    package func readLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        level: GrepvineConsistency?, for session: UInt64
    ) -> LocalReplica.LocalRead {
        replica.readLocally(
            key, partition, hash, level: level, isCounted: context.countsReads(of: session), context
        )
    }

    /// The version of the key's local record, which may be a tombstone.
    @inline(__always)
    package func localVersion(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> GrepvineVersion? {
        replica.store.find(key, hash)?.version
    }

    /// Why `beginSet` has found no room, and the remedy.
    package var causeOfOverload: String {
        switch replica.store.shortage {
        case .diskSpace?: "not enough disk space on this node; \(NodeContext.diskRemedy)"
        case let shortage?: NodeContext.remedy(for: shortage)
        case nil:
            "command not allowed when used memory > 'max-memory'; " + context.spaceRemedy(for: id)
        }
    }
}

/// The cost of a command, as far as the local replica shows it.
extension Node {
    /// Whether any value is spilled to disk.
    @inline(__always)
    package var hasColdValues: Bool { replica.store.hasColdValues }

    /// Returns the values of the keys that must be loaded from disk before a command reads them.
    package func nonResidentValues(of keys: [RecordStore.Prefetch]) -> [ColdValueLocation] {
        replica.store.nonResidentValues(of: keys)
    }

    /// Whether any value's record may be larger than 4 KiB.
    @inline(__always)
    package var hasLargeRecords: Bool { replica.store.hasLargeRecords }

    package func valueLength(of key: GrepvineKey) -> Int {
        replica.valueLength(of: key, Partition(of: key))
    }

    /// See `LocalReplica.workSize`.
    @inline(__always)
    package func workSize(of command: AtomicCommand, on key: GrepvineKey) -> Int {
        replica.workSize(of: command, on: key)
    }

    /// Whether the command needs a `TimeSlice`.
    @inline(__always)
    package func mayBeSlow(_ command: AtomicCommand, on key: GrepvineKey) -> Bool {
        replica.mayBeSlow(command, on: key)
    }
}
