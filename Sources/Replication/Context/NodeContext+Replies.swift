package import GrepvineDistCore

/// Replies to clients, and failures that several components return.
extension NodeContext {
    package mutating func reply(_ response: Response, to id: RequestID) {
        replies.add(response, to: id, in: &effects)
    }

    /// Returns the entry that a client's read has found, and counts a hit or a miss.
    package mutating func entry(from outcome: ReadCoordinator.Outcome, mayBeStale: Bool) -> Entry? {
        guard case .value(let record) = outcome else {
            metrics.misses += 1
            return nil
        }
        metrics.hits += 1
        return Entry(
            value: record.value, contentType: record.contentType, version: record.version,
            expiry: record.expiry, mayBeStale: mayBeStale)
    }

    /// Whether no effects or replies are waiting for the runtime.
    package var isDrained: Bool { effects.isEmpty && replies.fastPath.isEmpty }

    /// Returns the failure for a key that clients may not use, or nil if the key is valid.
    package func failure(ofKey key: [UInt8]) -> Failure? {
        Key.validationError(key).map { Failure(.badRequest, $0) }
    }

    package func sizeFailure(ofValue count: Int) -> Failure? {
        count > configuration.limits.maxValueSize ? valueTooLarge(count) : nil
    }

    package func valueTooLarge(_ count: Int) -> Failure {
        Failure(
            .tooLarge,
            "value is \(count) bytes, the limit is \(configuration.limits.maxValueSize)"
                + " (max-value-size); nothing was written")
    }

    var outOfSpace: Failure {
        let cause = "node \(name(of: id)) reached its memory or disk limit (--max-memory)"
        return Failure(.overloaded, cause: cause, outcome: .notApplied)
    }

    func tooManyPending(_ owners: [NodeID], _ level: Consistency) -> QuorumFailure {
        QuorumFailure(
            code: .overloaded, level: level, reached: 0,
            needed: level.repliesNeeded(of: owners.count),
            owners: owners.count, missing: [], isDefinite: true)
    }

    /// Returns true if this node may assign timestamps; otherwise fails the request. Peers could
    /// reject timestamps from a clock that is unconfirmed or skewed, so such a node leaves writes
    /// to the other members.
    package mutating func requireClusterTime(_ id: RequestID) -> Bool {
        if isSoleOwner { return true }
        if !time.isKnown {
            reply(.failure(Self.timeUnknown), to: id)
        } else if time.skew.exceedsClockTolerance {
            reply(.failure(clockSkewFailure), to: id)
        } else {
            return true
        }
        return false
    }

    private var clockSkewFailure: Failure {
        let error = time.skew
        return Failure(
            .clockSkew,
            "this node's wall clock is \(Int(error.magnitude / .milliseconds(1))) ms"
                + " \(error > .zero ? "ahead of" : "behind") the cluster time (correct it or"
                + " use another node); nothing was written")
    }

    static let timeUnknown = Failure(
        .notReady,
        "this node has just started and has not yet learned the cluster time; nothing was written")
}
