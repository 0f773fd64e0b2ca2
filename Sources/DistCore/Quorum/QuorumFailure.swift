/// Describes why a read or write did not reach its consistency level, and whether it may have been
/// applied (rules W4, W5).
package struct QuorumFailure: Hashable, Sendable {
    package var code: GrepvineError.Code
    package var level: GrepvineConsistency
    /// Number of replicas that replied successfully. The level requires `needed` of the `owners`
    /// replicas.
    package var reached: Int
    package var needed: Int
    package var owners: Int
    /// The replicas that did not reply successfully, in order of preference.
    package var missing: [NodeID]
    /// True if the operation was not applied and never will be.
    package var isDefinite: Bool
    /// The version of a write that may have been applied. A retry with this version is idempotent.
    package var version: GrepvineVersion?
    /// The highest topology epoch with which a replica rejected the request. Fetch that topology
    /// before retrying (rule P4).
    package var epoch: UInt64?
    /// The replicas in `missing` that were reachable but out of memory or disk space.
    package var outOfSpace: [NodeID] = []

    /// The failure of a request that is not sent, because too many others are pending.
    package static func tooManyPending(owners: Int, _ level: GrepvineConsistency) -> Self {
        QuorumFailure(
            code: .overloaded, level: level, reached: 0,
            needed: level.repliesNeeded(of: owners), owners: owners, missing: [],
            isDefinite: true)
    }

    /// Returns a failure if too few replicas are live for `level`, otherwise nil. The coordinator
    /// then fails the request without sending anything (rule W5).
    package static func ifUnavailable(
        owners: [NodeID], rule: QuorumRule = .majority, level: GrepvineConsistency,
        local: LocalQuorum? = nil,
        isLive: (NodeID) -> Bool
    ) -> QuorumFailure? {
        let owners = local?.owners ?? owners
        let missing = owners.filter { !isLive($0) }
        let needed = local?.size ?? level.required(of: owners.count, under: rule)
        let live = owners.count - missing.count
        guard live < needed else { return nil }
        return QuorumFailure(
            code: .unavailable, level: level, reached: live, needed: needed, owners: owners.count,
            missing: missing, isDefinite: true)
    }

    /// Converts this to the failure that clients see. `name` supplies the display names of the
    /// missing replicas, and `remedy` follows the cause in the message.
    package func failure(remedy: String? = nil, naming name: (NodeID) -> String = \.short)
        -> GrepvineError
    {
        let cause = cause(naming: name) + (remedy.map { "; \($0)" } ?? "")
        if code == .stale { return GrepvineError.notApplied(code, cause) }
        // No version means that no write was attempted, so the message need not say if it applied.
        if version == nil, isDefinite {
            return GrepvineError(code, cause, isDefinite: true, epoch: epoch)
        }
        return GrepvineError(
            code, cause: cause, outcome: isDefinite ? .notApplied : .unknown, version: version,
            epoch: epoch)
    }

    private func cause(naming name: (NodeID) -> String) -> String {
        let others = missing.filter { !outOfSpace.contains($0) }
        if code == .overloaded, others.isEmpty {
            guard !outOfSpace.isEmpty else { return "too many requests are pending on this node" }
            let (nodes, their) = outOfSpace.count == 1 ? ("node", "its") : ("nodes", "their")
            return
                "\(nodes) \(Self.list(outOfSpace.map(name))) reached \(their) memory or disk limit"
                + " (--max-memory)"
        }
        let isUnavailable = [.unavailable, .timedOut, .stale, .overloaded].contains(code)
        let groups = [
            ("out of memory or disk space", outOfSpace),
            (isUnavailable ? "unavailable" : "failed", others),
        ]
        .filter { !$0.1.isEmpty }.map { "\($0.0): \(Self.list($0.1.map(name)))" }
        let detail = groups.isEmpty ? "" : " (\(groups.joined(separator: "; ")))"
        if code == .stale { return "no replica that replied has the requested version" + detail }
        // A request that was rejected before it was sent counts live replicas instead of replies.
        let countsLive = code == .unavailable && isDefinite && reached + missing.count == owners
        let replied = reached < needed ? "replied" : "replied, but too few confirmed the value"
        return "\(level.rawValue) needs \(needed) of \(owners.counted("replica")),"
            + " \(reached) \(countsLive ? "available" : replied)\(detail)"
    }

    private static func list(_ names: [String]) -> String { names.joined(separator: ", ") }
}

extension GrepvineConsistency {
    /// Like `repliesNeeded(of:)`, but at least 1, so that zero replies never satisfy a level.
    package func required(of owners: Int) -> Int { max(1, repliesNeeded(of: owners)) }
}
