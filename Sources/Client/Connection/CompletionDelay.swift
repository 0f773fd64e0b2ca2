import GrepvineDistCore

/// Delays completed calls briefly until the fan-outs that were sent with them have completed too
/// (docs/design/client.md).
///
/// Owners reply one after the other. If each reply resumed some of the callers, their next calls
/// would be sent in small groups, each at the cost of a system call and a wakeup for every owner.
struct CompletionDelay {
    static let maxDelay = Duration.milliseconds(1)

    /// The time at which the delayed calls are resumed, whatever is still pending.
    private(set) var deadline = Instant.distantFuture
    /// The oldest group of which a call has completed since callers were last resumed.
    private var group: UInt64?

    mutating func recordCompletion(of fanOut: FanOutRequest) {
        group = min(group ?? .max, fanOut.group)
    }

    /// Returns whether the completed calls must wait.
    mutating func mustWait(for fanOuts: FanOutTable, at now: Instant) -> Bool {
        guard let group, now < deadline, fanOuts.hasPendingCall(in: group) else {
            return false
        }
        deadline = min(deadline, now + Self.maxDelay)
        return true
    }
}
