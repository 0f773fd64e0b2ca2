/// The error of a failed request: a stable code, a message, and whether the request may have been
/// applied.
public struct GrepvineError: Error, Hashable, Sendable {
    /// A stable, machine-readable error code. Later releases may add codes, so a `switch` needs a
    /// `default` case.
    public struct Code: RawRepresentable, Hashable, Sendable {
        /// The code as it appears in messages and HTTP responses, such as `timed-out`.
        public let rawValue: String

        /// Creates a code from its string form. Unknown codes are accepted.
        public init(rawValue: String) { self.rawValue = rawValue }

        /// Fewer replicas are live than the consistency level requires.
        public static let unavailable = Code(rawValue: "unavailable")
        /// The request did not reach its consistency level before the deadline.
        public static let timedOut = Code(rawValue: "timed-out")
        /// A node reached a limit on memory, disk space or pending requests. Retry later.
        public static let overloaded = Code(rawValue: "overloaded")
        /// Replicas replied, but none has the minimum version that the read requires.
        public static let stale = Code(rawValue: "stale")
        /// The node is still starting or has no topology yet.
        package static let notReady = Code(rawValue: "not-ready")
        /// The node does not hold a replica of the key's partition. See `epoch`.
        package static let notOwner = Code(rawValue: "not-owner")
        /// The caller is not authorised to make this request.
        package static let unauthorized = Code(rawValue: "unauthorized")
        /// The credentials are missing, wrong, expired or revoked.
        public static let unauthenticated = Code(rawValue: "unauthenticated")
        /// The user may not run the command or access the key.
        public static let permissionDenied = Code(rawValue: "permission-denied")
        /// The user has reached a limit on requests, connections or greps. Retry later.
        public static let rateLimited = Code(rawValue: "rate-limited")
        /// The request needs a feature that was not enabled when the node started.
        package static let notEnabled = Code(rawValue: "not-enabled")
        /// The node belongs to a different cluster.
        package static let wrongCluster = Code(rawValue: "wrong-cluster")
        /// A key, value, request or reply exceeds a size limit.
        public static let tooLarge = Code(rawValue: "too-large")
        /// The request is malformed or has an invalid argument.
        public static let badRequest = Code(rawValue: "bad-request")
        /// The key holds another type of value than the call needs, such as a hash for a string.
        public static let wrongType = Code(rawValue: "wrong-type")
        /// The grep pattern is invalid.
        public static let badPattern = Code(rawValue: "bad-pattern")
        /// The grep cursor was not issued by this cluster, or belongs to a different query.
        public static let badCursor = Code(rawValue: "bad-cursor")
        /// Replicas rejected a write because its timestamp is too far ahead of their clocks.
        package static let clockSkew = Code(rawValue: "clock-skew")
        /// The request lost repeatedly to concurrent writes to the same key.
        public static let conflict = Code(rawValue: "conflict")
        /// A part of a large collection is missing on its replicas, as after the loss of disks.
        package static let dataLoss = Code(rawValue: "data-loss")
        /// The connection closed before the reply arrived.
        public static let disconnected = Code(rawValue: "disconnected")
        /// The client was shut down before the request completed. A call whose task is cancelled
        /// throws `CancellationError` instead.
        public static let cancelled = Code(rawValue: "cancelled")
        /// The request may have been applied. No error has this code; see `protocolCode`.
        package static let indeterminate = Code(rawValue: "indeterminate")
        /// The node does not know the grep stream, for example because it has ended.
        package static let unknownStream = Code(rawValue: "unknown-stream")
    }

    /// The kind of failure. Match on this rather than on `message`.
    public var code: Code
    /// A human-readable explanation, including the offending value and the limit where they apply.
    public var message: String
    /// True if the request was not applied and never will be. If false, it may have been applied.
    public let isDefinite: Bool
    /// Whether a call timed out after it had waited for its client's own limits, so that the error
    /// says nothing about the cluster. It is not encoded.
    package var isDueToClientLimit = false
    /// The version of a write that may have been applied. A retry with this version is idempotent.
    /// Nil if the node that assigned the version did not reply.
    public var version: GrepvineVersion?
    /// The topology epoch of the node that rejected the request because it does not own the key.
    package var epoch: UInt64?

    /// Creates an error, for example in a fake. `isDefinite` has no default, because a caller that
    /// is wrongly told that nothing was changed does its work twice.
    public init(_ code: Code, _ message: String, isDefinite: Bool, version: GrepvineVersion? = nil)
    {
        self.init(code, message, isDefinite: isDefinite, version: version, epoch: nil)
    }

    /// Returns the error of a request that has changed nothing, and never will.
    package static func notApplied(_ code: Code, _ message: String) -> Self {
        Self(code, message, isDefinite: true)
    }

    package init(
        _ code: Code, _ message: String, isDefinite: Bool, version: GrepvineVersion? = nil,
        epoch: UInt64?
    ) {
        self.code = code
        self.message = message
        self.isDefinite = isDefinite
        self.version = version
        self.epoch = epoch
    }
}

extension GrepvineError: CustomStringConvertible {
    /// The code and the message, as `code: message`.
    public var description: String { "\(code.rawValue): \(message)" }
}

/// The message of a failure is `cause; outcome`. Only this file joins and splits the two, so that a
/// message states its outcome once and agrees with `isDefinite`. Both travel in the one message
/// field of the wire format.
///
/// To report a failure as part of another one, use its `cause`, never its `message`.
extension GrepvineError {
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
        _ code: Code, cause: String, outcome: Outcome, version: GrepvineVersion? = nil,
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

    /// The code that determines the prefix of a Redis error and the status of an HTTP response.
    /// Clients decide from those alone whether to repeat a request, so an unknown outcome must not
    /// share them with any failure that has changed nothing (rule W4).
    package var protocolCode: Code { isDefinite ? code : .indeterminate }

    /// Returns a failure with the same cause and another outcome, for a caller that knows more
    /// about the request.
    package func with(_ outcome: Outcome) -> GrepvineError {
        var copy = GrepvineError(
            code, cause: cause, outcome: outcome, version: version, epoch: epoch)
        copy.isDueToClientLimit = isDueToClientLimit
        return copy
    }

    /// A copy of this failure for a request that may have been applied, for example by an earlier
    /// attempt.
    package var indefinite: GrepvineError { with(isDefinite ? .unknown : outcome) }

    /// Returns this failure of a retry as that of all attempts, given the failure of those before.
    package func following(_ earlier: GrepvineError?) -> GrepvineError {
        isDefinite && earlier?.isDefinite == false ? indefinite : self
    }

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
