/// Why an operation did not reach its level, and what is certain about it (W4, W5).
package struct Shortfall: Hashable, Sendable {
    package var code: Failure.Code
    package var level: Consistency
    /// Owners that answered well, of `needed`, of `owners` in all.
    package var reached: Int
    package var needed: Int
    package var owners: Int
    /// The owners that are missing, in order of preference.
    package var missing: [NodeID]
    /// Nothing happened and nothing will.
    package var isDefinite: Bool
    /// The version of a write that may have happened: retrying with it is idempotent.
    package var version: Version?
    /// The highest epoch that an owner refused with: fetch it before trying again (P4).
    package var epoch: UInt64?
    /// The missing owners that were reachable but out of memory.
    package var full: [NodeID]

    package init(
        code: Failure.Code, level: Consistency, reached: Int, needed: Int, owners: Int,
        missing: [NodeID], isDefinite: Bool, version: Version? = nil, epoch: UInt64? = nil,
        full: [NodeID] = []
    ) {
        self.full = full
        self.code = code
        self.level = level
        self.reached = reached
        self.needed = needed
        self.owners = owners
        self.missing = missing
        self.isDefinite = isDefinite
        self.version = version
        self.epoch = epoch
    }

    /// Nil when enough owners are live for the level; otherwise ask nobody and answer this (W5).
    package static func ifAny(
        owners: [NodeID], level: Consistency, isLive: (NodeID) -> Bool
    ) -> Shortfall? {
        let missing = owners.filter { !isLive($0) }
        let needed = level.required(of: owners.count)
        let live = owners.count - missing.count
        guard live < needed else { return nil }
        return Shortfall(
            code: .unavailable, level: level, reached: live, needed: needed, owners: owners.count,
            missing: missing, isDefinite: true)
    }

    /// As a client sees it, with the names of the missing owners.
    package func failure(naming name: (NodeID) -> String = \.short) -> Failure {
        let cause = cause(naming: name)
        if code == .stale { return Failure(code, cause) }
        // Without a version no write was attempted, so there is no outcome to state.
        if version == nil, isDefinite { return Failure(code, cause, epoch: epoch) }
        return Failure(
            code, cause: cause, outcome: isDefinite ? .notApplied : .unknown, version: version,
            epoch: epoch)
    }

    private func cause(naming name: (NodeID) -> String) -> String {
        let others = missing.filter { !full.contains($0) }
        if code == .overloaded, others.isEmpty {
            guard !full.isEmpty else { return "too many requests are pending on this node" }
            let (nodes, their) = full.count == 1 ? ("node", "its") : ("nodes", "their")
            return "\(nodes) \(Self.list(full.map(name))) reached \(their) memory or disk limit"
                + " (--max-memory)"
        }
        let isSilence = [.unavailable, .timedOut, .stale, .overloaded].contains(code)
        let groups = [
            ("out of memory or disk space", full), (isSilence ? "unreachable" : "failed", others),
        ]
        .filter { !$0.1.isEmpty }.map { "\($0.0): \(Self.list($0.1.map(name)))" }
        let detail = groups.isEmpty ? "" : " (\(groups.joined(separator: "; ")))"
        if code == .stale { return "no replica that replied has the requested version" + detail }
        return "\(level.rawValue) needs \(needed) of \(owners) replicas, \(reached) replied"
            + detail
    }

    private static func list(_ names: [String]) -> String { names.joined(separator: ", ") }
}

extension Consistency {
    /// As `needed(of:)`, but nobody's answer is never enough.
    package func required(of owners: Int) -> Int { max(1, needed(of: owners)) }
}
