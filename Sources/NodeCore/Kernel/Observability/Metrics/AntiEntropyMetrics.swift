/// Anti-entropy and scrub counters since the node started.
package struct AntiEntropyMetrics: Sendable {
    /// Merkle comparisons that this node initiated, and the bytes that it sent in comparison
    /// requests and replies.
    package var rounds: UInt64 = 0
    package var comparedBytes: UInt64 = 0
    /// Exchanges that this node initiated, the bytes of sketches and entry IDs that it sent, and
    /// the differences found.
    package var exchanges: UInt64 = 0
    package var sketchedBytes: UInt64 = 0
    package var differences: UInt64 = 0
    /// Records merged from peers, and the bytes of records sent and received.
    package var applied: UInt64 = 0
    package var sentBytes: UInt64 = 0
    package var receivedBytes: UInt64 = 0
    package var corruptRecords: UInt64 = 0
}
