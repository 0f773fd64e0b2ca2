import GrepvineDistCore

/// The decisions of a node that has been asked to leave its cluster: when to propose the leave,
/// and when to give up.
struct Departure {
    /// A party that waits for the leave.
    struct Request {
        let timeout: Duration
        let deadline: Instant
        /// The caller of `leave`; nil if the node is shutting down and stops in any case.
        let caller: CheckedContinuation<Void, any Error>?
    }

    /// The action that the server must take next.
    enum Step {
        case wait
        case propose
        case stop
        case fail([Request], GrepvineError)
    }

    private static let retryInterval = Duration.seconds(1)

    private(set) var requests: [Request] = []
    private var nextProposal = Instant.start
    private var isAwaitingReply = false
    /// Whether a topology has listed the node as leaving.
    private var hasBegun = false
    private var refusal: GrepvineError?

    mutating func add(_ request: Request) {
        if requests.isEmpty {
            hasBegun = false
            refusal = nil
        }
        requests.append(request)
    }

    /// Returns the next step. `state` is the node's state in its topology, or nil if it has left.
    mutating func advance(state: Member.State?, now: Instant) -> Step {
        guard !requests.isEmpty else { return .wait }
        let expired = requests.filter { $0.deadline <= now }
        // A node that has left serves its clients a little longer, and then stops by itself.
        guard let state else { return expired.isEmpty ? .wait : .stop }
        if state == .leaving {
            hasBegun = true
        } else if hasBegun {
            return .fail(
                takeRequests(), GrepvineError.notApplied(.conflict, "the leave was aborted"))
        }
        if let first = expired.first {
            requests.removeAll { $0.deadline <= now }
            return .fail(expired, timeoutFailure(after: first.timeout))
        }
        guard !hasBegun, !isAwaitingReply, nextProposal <= now else { return .wait }
        isAwaitingReply = true
        return .propose
    }

    /// Handles the answer to a proposal. A refusal is retried if the council can regain its
    /// majority, or if the members are still changing.
    mutating func handleReply(
        _ failure: GrepvineError?, isClusterChanging: Bool = false, now: Instant
    )
        -> Step
    {
        let failure = failure?.following(refusal)
        // Each attempt computes a plan, which would slow down a council that is about to decide.
        let delay = failure == nil ? Self.retryInterval * 10 : Self.retryInterval
        isAwaitingReply = false
        nextProposal = now + delay
        refusal = failure
        guard let failure, !isClusterChanging,
            ![.conflict, .timedOut, .unavailable].contains(failure.code)
        else { return .wait }
        return .fail(takeRequests(), failure)
    }

    mutating func takeRequests() -> [Request] { exchange(&requests, with: []) }

    private func timeoutFailure(after timeout: Duration) -> GrepvineError {
        let detail =
            hasBegun ? "its partitions are still moving" : refusal?.message ?? "no decision yet"
        return GrepvineError(
            .timedOut, "the node has not left within \(timeout): \(detail)",
            isDefinite: !hasBegun && !isAwaitingReply && refusal?.isDefinite == true)
    }
}
