/// Counters of the journal and of the subscriptions to it.
package struct JournalMetrics: Hashable, Sendable {
    /// The entries that were appended in activations that have ended.
    package var earlierEntries: UInt64 = 0
    package var sentEntries: UInt64 = 0
    package var matchedDocuments: UInt64 = 0
    package var inspectedKeys: UInt64 = 0
    package var holes: UInt64 = 0
    package var rejectedSubscriptions: UInt64 = 0
}
