package import GrepvineDistCore
package import GrepvineStorage

/// Replication of evictions. The first reachable owner of a partition decides what to evict and
/// notifies the others (rule E1). Following a notice is always safe, because a replica remembers
/// the versions that it has evicted.
extension LocalReplica {
    /// Sends the store's pending eviction notices to the other owners of each key, in one frame per
    /// owner.
    package mutating func sendEvictionNotices(_ context: inout NodeContext) {
        guard store.hasEvictionNotices else { return }
        var batches: [NodeID: [UInt8]] = [:]
        takeEvictionNotices().withUnsafeBytes { bytes in
            var remaining = bytes
            while let (key, _, _, size) = PeerEvictionNotice.first(of: remaining) {
                for owner in context.topology?.owners(of: Slot(of: key.bytes).partition) ?? []
                where owner != context.id {
                    batches[owner, default: []] += remaining.prefix(size)
                }
                remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
            }
        }
        for (owner, batch) in batches.sorted(by: { $0.key < $1.key }) {
            context.sendEvictionNotices(batch, to: owner)
        }
    }

    /// Applies the `PeerEvictionNotice`s that another owner sent. Returns false at the first
    /// malformed notice; the notices before it remain applied.
    package mutating func handleEvict(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, _ context: inout NodeContext
    ) -> Bool {
        var remaining = body
        while !remaining.isEmpty {
            guard let (key, version, expiry, size) = PeerEvictionNotice.first(of: remaining) else {
                return false
            }
            let partition = Slot(of: key.bytes).partition
            if context.isOwner(of: partition),
                context.topology?.isOwner(peer, of: partition) == true,
                context.clock.observe(version.clock, at: context.now.wall)
            {
                if let expiry {
                    merge(evictionOf: key, version, at: expiry, &context)
                } else {
                    evict(key, store.hash(of: key, partition: partition), upTo: version)
                }
            }
            remaining = UnsafeRawBufferPointer(rebasing: remaining[size...])
        }
        return true
    }
}

extension NodeContext {
    /// Sends encoded eviction notices, best effort. An unreachable owner learns of the evictions
    /// through anti-entropy.
    mutating func sendEvictionNotices(_ notices: [UInt8], to owner: NodeID) {
        guard !notices.isEmpty else { return }
        _ = send(.evict, nextID(), notices, to: owner)
    }
}

extension NodeConfiguration {
    /// Returns the empty store of a node that starts with this topology.
    package func makeStore(in topology: Topology?, spills: Bool, seed: UInt64) -> RecordStore {
        var settings = StoreConfiguration(
            memoryLimit: limits.maxMemory,
            evicts: limits.eviction != .noeviction, spills: spills,
            evictionHistorySize: limits.evictionHistorySize,
            seed: seed)
        settings.evictsOnlyExpiring = settings.evicts && limits.eviction == .volatileS3fifo
        settings.compression = limits.valueCompression.mode
        if let bytes = limits.minCompressionBytes { settings.minCompressionBytes = bytes }
        var store = RecordStore(configuration: settings)
        // Eviction affects the other owners, so it waits until their settings are known.
        if topology.map({ $0.maxOwnersPerPartition > 1 }) ?? !seeds.isEmpty {
            store.setEvictionMode(.paused)
        }
        return store
    }
}
