/// Counters of the journal and of the subscriptions to it.
package struct JournalMetrics: Hashable, Sendable {
    package var sentEntries: UInt64 = 0
    package var matchedDocuments: UInt64 = 0
}
