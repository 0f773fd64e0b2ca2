import GrepvineDistCore

/// The time limit of a grep: for the entire search, or for each wait without progress.
///
/// A renewable timeout restarts with each request of the client, as the client's own timer does.
/// While replicas make progress but find nothing, an empty batch prompts the next request.
struct GrepDeadline {
    private static let maxDuration = Duration.seconds(600)

    /// When the grep stops, unless it is renewed before.
    private(set) var current: Instant
    /// When the grep stops in any case. The replicas get this deadline.
    let latest: Instant
    private let timeout: Duration
    private var hasProgressed = false

    init(timeout: Duration, isRenewable: Bool = false, now: Instant) {
        self.timeout = min(timeout, Self.maxDuration)
        current = now + self.timeout
        latest = isRenewable ? now + Self.maxDuration : current
    }

    mutating func recordProgress() { hasProgressed = true }

    mutating func renew(at now: Instant) {
        current = min(now + timeout, latest)
        hasProgressed = false
    }

    /// Whether the waiting client should get a batch even if it is empty. Three quarters of the
    /// timeout are left for that batch to arrive.
    func isRenewalDue(at now: Instant) -> Bool {
        hasProgressed && current < latest && current - now <= timeout * 3 / 4
    }
}
