import GrepvineDataTypes
package import GrepvineDistCore

/// The read behind WATCH (rule C9, docs/design/deletion.md).
extension ReadPath {
    /// How far the timestamp of a write that begins now can be behind this node's time: the largest
    /// offsets of both clocks.
    private static let maxTimestampLag = VersionClock.tolerance * 2

    /// Reads a key at QUORUM, and replies with the version that `Transaction.watched` expects.
    package mutating func watch(
        _ key: Key, _ id: RequestID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let earlier = HybridTimestamp(context.now.wall + (.zero - Self.maxTimestampLag))
        read(
            key, level: .quorum, purpose: .watch(id, earlier: earlier),
            deadline: context.operationDeadline, &context, &replica)
    }
}

extension ReadCoordinator.Outcome {
    /// Returns the version that WATCH records.
    ///
    /// - Parameter removalBound: A timestamp below those of all later writes, which stands in for
    ///   the version of a key without a record.
    func watchedVersion(removalBound: HybridTimestamp) -> Version {
        if case .value(let record) = self { return record.version }
        let last = version ?? .upperBound(max(removalBound, storedVersion.clock))
        return last.watched(hasValue: false)
    }
}
