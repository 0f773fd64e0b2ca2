/// The client's side of the long poll for invalidations on one connection (`InvalidationBatch`).
package struct InvalidationPoll: Sendable {
    /// A batch of invalidations, with its time on the client's clock.
    package struct Update: Hashable, Sendable {
        package var keys: [GrepvineKey]
        package var dropsAll: Bool
        /// The time at which the connection's other keys were current.
        package var currentAt: Instant
    }

    /// The maximum number of hits that one poll reports.
    ///
    /// Of many more keys in use, the nodes learn of a sample, which favours those with the most
    /// hits.
    package static let maxHits = 2048

    /// The number of the request that awaits its response, if any.
    package private(set) var request: UInt64?
    package private(set) var sentAt = Instant.start
    private var sequence: UInt64 = 0

    package init() {}

    /// Returns the next poll, which replaces any outstanding one. `now` must not be later than the
    /// moment at which it is sent.
    package mutating func begin(request: UInt64, hits: [GrepvineKey] = [], at now: Instant)
        -> Request
    {
        self.request = request
        sentAt = now
        return .invalidations(after: sequence, hits: hits)
    }

    /// Handles the response to the outstanding poll. A failure or a gap in the sequence drops all
    /// keys.
    ///
    /// The node's time is relative to the arrival of the poll. Adding it to the time of sending
    /// errs towards the past, however long the network or a pause of the client delays the batch.
    package mutating func end(_ response: Response, at now: Instant) -> Update {
        request = nil
        guard case .invalidations(let batch) = response else {
            return Update(keys: [], dropsAll: true, currentAt: sentAt)
        }
        defer { sequence = batch.sequence }
        return Update(
            keys: batch.keys, dropsAll: batch.dropsAll || batch.sequence != sequence &+ 1,
            currentAt: min(now, sentAt + batch.currentAt))
    }
}
