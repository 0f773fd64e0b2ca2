/// A node's own report of its health and memory use.
package struct NodeHealth: Hashable, Sendable, Codable {
    /// A description of the node's most severe problem; nil if it is healthy.
    package var problem: String?
    /// A description of a condition that costs speed but needs no action, if any.
    package var warning: String?
    /// Number of keys that have a value.
    package var keys = 0
    /// Bytes used by live records and indexes.
    package var memory = 0
    /// The limit on `memory` in bytes; nil if there is none.
    package var memoryLimit: Int?
    /// The `memory` at which eviction or spilling starts; nil if there is no limit.
    package var evictionStart: Int?
    /// The part of `memory` that the node can free by evicting or spilling.
    package var evictableBytes = 0
    /// Number of unexpired values that the node has chosen to evict since it started.
    package var evictions = 0
    /// The bytes of data that the node would delete if it began to evict any key.
    package var excessBytes = 0
    /// The node's counters. Only reports that were requested have them.
    package var activity: NodeActivity?
    package var memoryUses: [MemoryUse] = []
    /// The bytes of live records in memory and spilled, as stored and without compression.
    package var storedBytes = 0
    package var originalBytes = 0
    /// The part of `storedBytes` that a grep index covers.
    package var indexedBytes = 0
    /// The client reads that the node has served in the last five minutes.
    package var recentReads = ReadCounts()
    /// Always 0. Clients of 0.2.0 reject a frame without these keys.
    private var witnesses = 0
    private var witnessedBytes = 0

    package init() {}
}
