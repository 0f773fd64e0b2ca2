/// The message of a failure is `cause; outcome`. Only this file joins and splits the two, so that a
/// message states its outcome once and agrees with `isDefinite`. Both travel in the one message
/// field of the wire format.
///
/// To report a failure as part of another one, use its `cause`, never its `message`.
extension Failure {
    /// The effect of a failed request on the stored data.
    package enum Outcome: CaseIterable, Hashable, Sendable {
        /// The request changed nothing and never will.
        case notApplied
        /// The write may have been applied, or may still be.
        case unknown
        /// A command on several keys may have been applied to some of them only.
        case partial
        /// A transaction is committed, but not all of its writes have reached a quorum yet.
        case committed

        fileprivate var clause: String {
            switch self {
            case .notApplied: "nothing was written"
            case .unknown: "the write may have been applied"
            case .partial: "some keys may have been changed"
            case .committed: "the transaction is committed and will be applied"
            }
        }
    }

    /// Creates a failure whose message is `cause; outcome`.
    ///
    /// - Parameter cause: What went wrong. It must not say whether anything was applied.
    package init(
        _ code: Code, cause: String, outcome: Outcome, version: Version? = nil,
        epoch: UInt64? = nil
    ) {
        var message = "\(cause); \(outcome.clause)"
        if outcome == .unknown, let version { message += " (version \(version))" }
        self.init(code, message, isDefinite: outcome == .notApplied, version: version, epoch: epoch)
    }

    /// The message without its final clause, which says whether the request was applied.
    package var cause: String { statedOutcome.map { String(message[..<$0.start]) } ?? message }

    package var outcome: Outcome {
        if isDefinite { return .notApplied }
        guard let stated = statedOutcome?.outcome, stated != .notApplied else { return .unknown }
        return stated
    }

    /// Returns a failure with the same cause and another outcome, for a caller that knows more
    /// about the request.
    package func with(_ outcome: Outcome) -> Failure {
        Failure(code, cause: cause, outcome: outcome, version: version, epoch: epoch)
    }

    /// A copy of this failure for a request that may have been applied, for example by an earlier
    /// attempt.
    package var indefinite: Failure { with(isDefinite ? .unknown : outcome) }

    /// The outcome in the last clause of the message, and the position of the semicolon before it.
    private var statedOutcome: (outcome: Outcome, start: String.Index)? {
        guard let start = message.lastIndex(of: ";") else { return nil }
        let clause = message[start...].dropFirst(2)
        // Match only the prefix, because the message may end in "nothing was sent", "nothing was
        // deleted" and so on.
        if clause.starts(with: "nothing was ") { return (.notApplied, start) }
        return Outcome.allCases.first { clause.starts(with: $0.clause) }.map { ($0, start) }
    }
}
