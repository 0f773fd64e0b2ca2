import GrepvineDistCore
import GrepvineNodeCore

/// A grep at QUORUM that a stream runs for its existing keys, or for documents that their owner
/// could not search. It continues after a timeout, and retries the partitions that were missed.
package struct FeedSearch {
    enum Outcome: Equatable {
        /// The search has ended without searching all values of up to this many partitions.
        case finished(missing: Int)
        case failed(GrepvineError)
    }

    /// The deadline of one grep, which is the longest that a grep may have.
    package static let grepDeadline = Duration.seconds(600)
    private static let retryDelay = Duration.milliseconds(250)

    /// The number under which the requests are issued.
    package let id: UInt64
    private var query: GrepQuery
    /// The grep stream; nil until the first batch of each grep.
    private(set) var stream: UInt64?
    private var isWaiting = false
    /// The key of the last hit, after which the next grep resumes.
    private var lastKey: GrepvineKey?
    private var hasNewHits = false
    /// The number of values that could not be decoded, which no retry would change.
    private var unreadableValues = 0
    private var retryAt = Instant.start
    /// When the first of the current series of failures occurred.
    private var failingSince: Instant?

    init(_ query: GrepQuery, id: UInt64) {
        self.query = query
        self.id = id
        self.query.consistency = .quorum
        // The stream has already been counted against its user's limit.
        self.query.restriction?.maxConcurrent = nil
    }

    /// Returns the request for the next batch; nil if one is outstanding or a retry is not due.
    mutating func nextRequest(cluster: NodeID, now: Instant) -> Request? {
        guard !isWaiting, retryAt <= now else { return nil }
        isWaiting = true
        if let stream { return .grepNext(stream: stream) }
        var page = query
        page.cursor = lastKey.map {
            GrepCursor.text(at: GrepPosition(key: $0), of: query, cluster: cluster)
        }
        hasNewHits = false
        return .grep(page)
    }

    /// Handles the response to a request. Returns nil if the search continues.
    mutating func receive(_ response: Response, now: Instant, _ timeouts: NodeTimeouts) -> Outcome?
    {
        isWaiting = false
        stream = nil
        if case .failure(let failure) = response {
            let retries = failure.code == .overloaded && retry(within: timeouts.grep, now: now)
            return retries ? nil : .failed(failure)
        }
        guard case .hits(let batch) = response else {
            invariantFailure("a grep was answered with \(response)")
        }
        if let key = batch.hits.lastKey {
            lastKey = key
            hasNewHits = true
        }
        guard var summary = batch.summary else {
            stream = batch.stream
            return nil
        }
        unreadableValues += summary.unreadableValues
        summary.reasons.remove(.unreadable)
        let missing = min(summary.missingPartitions + unreadableValues, Partition.count)
        if summary.isComplete { return .finished(missing: missing) }
        if summary.reasons == [.deadline], hasNewHits { return nil }
        let timeout = summary.reasons == [.overloaded] ? timeouts.grep : timeouts.operation
        guard !summary.reasons.contains(.bytes), retry(within: timeout, now: now) else {
            return .finished(missing: max(1, missing))
        }
        if !summary.missing.isEmpty {
            query.partitions = PartitionSet(summary.missing)
            lastKey = nil
        }
        return nil
    }

    /// Schedules a retry. Returns false if the failures have lasted for longer than `timeout`.
    private mutating func retry(within timeout: Duration, now: Instant) -> Bool {
        let since = failingSince ?? now
        failingSince = since
        retryAt = now + Self.retryDelay
        return now - since < timeout
    }
}
