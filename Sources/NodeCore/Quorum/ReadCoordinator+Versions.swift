import GrepvineDataTypes
import GrepvineDistCore

extension ReadCoordinator.Outcome {
    /// The version in the read replies that give this outcome.
    var storedVersion: GrepvineVersion {
        if case .evicted(let version) = self { version } else { version ?? .zero }
    }

    /// Returns the version that WATCH records.
    ///
    /// - Parameter removalBound: A timestamp below those of all later writes, which stands in for
    ///   the version of a key without a record.
    func watchedVersion(removalBound: HybridTimestamp) -> GrepvineVersion {
        if let liveRecord { return liveRecord.version }
        let last = version ?? .upperBound(max(removalBound, storedVersion.clock))
        return last.watched(hasValue: false)
    }
}
