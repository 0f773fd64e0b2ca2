import GrepvineDistCore

/// Rate limits for warnings that clients or peers can cause repeatedly.
struct WarningRateLimits {
    private var byEvent = LogLimiter<String>()
    private var byPeer = LogLimiter<PeerWarningKey>(interval: .seconds(60))

    /// Whether a warning with this event name may be logged now.
    mutating func admits(_ event: String, now: Instant) -> Bool {
        byEvent.admit(event, now: now) != nil
    }

    /// Returns nil if this warning must be suppressed, otherwise the number suppressed since the
    /// last one.
    mutating func admit(_ warning: PeerWarningKey, now: Instant) -> Int? {
        byPeer.admit(warning, now: now)
    }
}
