import GrepvineDistCore

/// The search for the record that a delta of a commit record stands for
/// (docs/design/atomic-commands.md).
///
/// A quorum had the base when it granted the intent, and each of its replicas keeps it until it
/// stores the transaction's version or a higher one.
///
/// One of them thus has the base, the result or a newer record, any of which completes the write.
/// If the base has expired or was evicted, the key is deleted. While an owner has not replied, the
/// tombstone gets the very next version, because that owner may have the result.
struct DeltaRecovery {
    enum Result: Equatable {
        case wait
        /// Writing this record to a quorum completes the transaction's write.
        case write(Record)
        /// The owners that may have the base have not replied.
        case failed
    }

    /// The record to rebuild, without its value.
    private let target: Record
    private let delta: ValueDelta
    private let owners: [NodeID]
    private var outcomes: [NodeID: ReadCoordinator.Outcome] = [:]

    init(_ target: Record, _ delta: ValueDelta, owners: [NodeID]) {
        self.target = target
        self.delta = delta
        self.owners = owners
    }

    mutating func receive(_ outcome: ReadCoordinator.Outcome, from owner: NodeID) -> Result {
        if let found = outcome.liveRecord, found.version == target.version { return .write(found) }
        if case .value(let found) = outcome {
            var rebuilt = target
            if let value = delta.applied(to: found) {
                rebuilt.value = value
                return .write(rebuilt)
            }
        }
        outcomes[owner] = outcome
        guard owners.allSatisfy({ outcomes[$0] != nil }) else { return .wait }
        var newest: Record? = nil
        var replies: Int = 0
        var isBaseRemoved: Bool = false
        for outcome in owners.compactMap({ outcomes[$0] }) {
            var record: Record?
            switch outcome {
            case .failed: continue
            // The replica's copy of the base is damaged.
            case .value(let found) where found.version == delta.baseVersion: continue
            case .value(let found): record = found
            case .tombstone(let version), .expired(let version):
                record = .tombstone(target.key, version)
                if version == delta.baseVersion { isBaseRemoved = true }
            case .evicted(let version): if version >= delta.baseVersion { isBaseRemoved = true }
            case .absent: break
            }
            replies += 1
            if let record, record.version >= newest?.version ?? target.version { newest = record }
        }
        if let newest { return .write(newest) }
        // The base has expired or was evicted, and the new value shares its fate.
        guard replies < owners.count else { return .write(.tombstone(target.key, target.version)) }
        // A silent owner may have the new value, so the tombstone must not share its version.
        guard isBaseRemoved, 2 * replies > owners.count, let next = target.version.afterEviction
        else { return .failed }
        return .write(.tombstone(target.key, next))
    }
}
