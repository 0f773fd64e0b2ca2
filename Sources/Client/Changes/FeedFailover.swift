import GrepvineDistCore

/// The failover policy of a feed's reader: when to leave its node, which nodes to avoid, and
/// when to give up.
///
/// Without a proxy, the feed leaves a node that lacks partitions after 3 seconds. The time doubles
/// with each move, up to a minute.
struct FeedFailover {
    /// The number of attempts to open a feed that no node has served yet.
    private static let maxInitialAttempts = 3
    /// The minimum duration of an outage that is reported to the caller.
    private static let reportedOutage = Duration.seconds(1)

    private let retryFor: Duration
    /// The nodes that have failed since the reader last had a healthy stream.
    private(set) var avoided: [GrepvineAddress] = []
    /// The number of failures since the feed last made progress.
    private(set) var failures = 0
    private var hasOpened = false
    private var outage: (start: Instant, isReported: Bool)?
    private var missingSince: Instant?
    /// The time for which a node may report missing partitions before the reader tries another. It
    /// doubles with each move, because all nodes may lack the same partitions.
    private var missingTimeout = Backoff(from: .seconds(3), to: .seconds(60))

    init(retryFor: Duration) { self.retryFor = retryFor }

    /// Records a batch. The empty first batch of a stream does not count as progress, since the
    /// request for the second may fail every time.
    mutating func received(_ batch: ChangeBatch, isFirst: Bool, at now: Instant) {
        hasOpened = true
        if isFirst { missingSince = nil }
        missingSince = batch.missingPartitions > 0 ? missingSince ?? now : nil
        guard !isFirst || !batch.events.isEmpty else { return }
        failures = 0
        outage = nil
        guard missingSince == nil else { return }
        avoided = []
        missingTimeout.reset()
    }

    /// Returns whether to leave `node` because it keeps reporting missing partitions.
    mutating func leaves(_ node: GrepvineAddress, at now: Instant) -> Bool {
        guard let missingSince, now - missingSince >= missingTimeout.current else { return false }
        _ = missingTimeout.next()
        avoided.append(node)
        return true
    }

    /// Records a failure and returns whether to try again. `node` is nil if no node received the
    /// request.
    mutating func retries(
        after failure: GrepvineError, from node: GrepvineAddress?, at now: Instant
    ) -> Bool {
        // If this client was shut down, the next attempt fails with `notRunning`.
        guard failure.isRetryable || [.unknownStream, .cancelled].contains(failure.code) else {
            return false
        }
        let triedAllNodes = node == nil && avoided.isEmpty
        if let node { avoided.append(node) } else { avoided = [] }
        // A node that closed an idle stream is healthy.
        if failure.code == .unknownStream { avoided = [] }
        // Finding no node besides the avoided ones is not an attempt.
        guard node != nil || triedAllNodes else { return true }
        failures += 1
        guard hasOpened else { return !triedAllNodes && failures < Self.maxInitialAttempts }
        guard let outage else {
            outage = (now, false)
            return true
        }
        return now - outage.start < retryFor
    }

    /// Returns true once for each outage that lasts for `reportedOutage`.
    mutating func reportsOutage(at now: Instant) -> Bool {
        guard let (start, isReported) = outage, !isReported, now - start >= Self.reportedOutage
        else { return false }
        outage = (start, true)
        return true
    }
}
