/// Counters of moves and topology changes since the node started.
package struct RebalanceMetrics: Sendable {
    /// The bytes of records sent and received, and of the fingerprints that catch-ups have sent.
    package var sentBytes: UInt64 = 0
    package var receivedBytes: UInt64 = 0
    package var fingerprintBytes: UInt64 = 0
    /// The value of `receivedBytes` when the latest plan began.
    package var receivedBeforePlan: UInt64 = 0
    package var retriedTransfers: UInt64 = 0
    package var droppedRecords: UInt64 = 0
    package var reroutedRequests: UInt64 = 0
}
