/// The number of documents in the next batch of a stream of hits.
///
/// Large batches save round trips. But a stream that is not read for some time is closed, so a slow
/// reader needs small ones. The limit therefore doubles while batches are consumed quickly.
package struct BatchLimit: Sendable {
    package private(set) var documents: Int
    private let initial: Int
    private let maximum: Int

    private static let maxGrowth = 8
    private static let maxDelay = Duration.milliseconds(250)

    package init(maximum: Int) {
        self.maximum = maximum
        initial = max(1, maximum / Self.maxGrowth)
        documents = initial
    }

    /// Records the time from the delivery of a batch to the demand for the next.
    package mutating func record(delay: Duration) {
        documents = delay <= Self.maxDelay ? min(maximum, 2 * documents) : initial
    }
}
