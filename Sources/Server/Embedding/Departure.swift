import GrepvineDistCore

/// The decisions of a node that has been asked to leave its cluster: when to propose the leave,
/// and when to give up.
struct Departure {
    /// A party that waits for the leave.
    struct Request {
        /// The limit on the whole leave; nil if only the time without progress is limited.
        let timeout: Duration?
        var deadline: Instant
        /// The caller of `leave`; nil if the node is shutting down and stops in any case.
        let caller: CheckedContinuation<Void, any Error>?
    }

    /// How far the cluster's current plan has come.
    struct Progress {
        /// The epoch in which the plan began; nil without a plan.
        var plan: UInt64?
        var remainingMoves = 0
        /// The bytes that the members have received and had room for. One partition can take long.
        var receivedBytes = 0

        func isAhead(of other: Progress) -> Bool {
            plan != other.plan || remainingMoves < other.remainingMoves
                || receivedBytes > other.receivedBytes
        }
    }

    /// The action that the server must take next.
    enum Step {
        case wait
        case propose
        case stop
        case fail([Request], GrepvineError)
    }

    /// How long a leave without a timeout may make no progress. Kubernetes kills a container after
    /// 30 seconds by default, and the node should have said why by then.
    static let stallTimeout = Duration.seconds(25)
    private static let retryInterval = Duration.seconds(1)

    private(set) var requests: [Request] = []
    private var nextProposal = Instant.start
    private var isAwaitingReply = false
    /// Whether a topology has listed the node as leaving.
    private var hasBegun = false
    private var refusal: GrepvineError?
    private var progress = Progress()

    mutating func add(_ request: Request) {
        if requests.isEmpty {
            hasBegun = false
            refusal = nil
        }
        requests.append(request)
    }

    /// Gives the requests without a timeout more time if the plan has advanced.
    mutating func record(_ new: Progress, now: Instant) {
        guard new.isAhead(of: progress) else { return }
        progress = new
        for index in requests.indices where requests[index].timeout == nil {
            requests[index].deadline = now + Self.stallTimeout
        }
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

    private func timeoutFailure(after timeout: Duration?) -> GrepvineError {
        let detail =
            hasBegun ? "its partitions are still moving" : refusal?.message ?? "no decision yet"
        let cause =
            timeout.map { "the node has not left within \($0)" }
            ?? "the leave has made no progress for \(Self.stallTimeout)"
        return GrepvineError(
            .timedOut, "\(cause): \(detail)",
            isDefinite: !hasBegun && !isAwaitingReply && refusal?.isDefinite == true)
    }
}
