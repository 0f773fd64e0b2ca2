import GrepvineDistCore

/// Delays completed calls briefly until the fan-outs that were sent with them have completed too
/// (docs/design/client.md).
///
/// Owners reply one after the other. If each reply resumed some of the callers, their next calls
/// would be sent in small groups, each at the cost of a system call and a wakeup for every owner.
/// Callers that pause for longer than a round trip have no next calls to send, and are not delayed.
struct CompletionDelay {
    static let maxDelay = Duration.milliseconds(1)

    /// The time at which the delayed calls are resumed, whatever is still pending.
    private(set) var deadline = Instant.distantFuture
    /// The oldest group of which a call has completed since callers were last resumed.
    private var group: UInt64?
    /// When callers were last resumed; nil once a call has been sent since.
    private var resumedAt: Instant?
    /// The time from which calls are delayed: that of the first send after the callers' last pause,
    /// plus the length of that pause.
    private var start = Instant.start

    mutating func recordSend(at now: Instant) {
        if let resumedAt = resumedAt.take() { start = now + (now - resumedAt) }
    }

    /// Ends the delay, after which the completed calls, if any, are resumed.
    mutating func end(resumingCallers: Bool, at now: Instant) {
        deadline = .distantFuture
        group = nil
        if resumingCallers { resumedAt = now }
    }

    mutating func recordCompletion(of fanOut: FanOutRequest) {
        group = min(group ?? .max, fanOut.group)
    }

    /// Returns whether the completed calls must wait.
    mutating func mustWait(for fanOuts: FanOutTable, at now: Instant) -> Bool {
        guard let group, start <= now, now < deadline, fanOuts.hasPendingCall(in: group) else {
            return false
        }
        deadline = min(deadline, now + Self.maxDelay)
        return true
    }
}
