/// The numbers of replicas that decide the outcome of a write. All of them are a majority of the
/// owners, unless the partition is moving or has lost owners (rules M2 and M5).
struct WriteQuorum: Sendable {
    private let ownerCount: Int
    let rule: QuorumRule
    /// The fewest holders with which a read in an earlier epoch may have returned the version.
    private var earlierSize = Int.max

    init(ownerCount: Int, rule: QuorumRule) {
        self.ownerCount = ownerCount
        self.rule = rule
    }

    /// The number of replicas that must accept a write, so that every later quorum has it.
    var size: Int { GrepvineConsistency.quorum.required(of: ownerCount, under: rule) }

    /// The fewest holders with which a read may have returned the version until now.
    var pastSize: Int { min(size, earlierSize) }

    /// The fewest holders that form a quorum before or after the next change.
    var adjacentSize: Int {
        GrepvineConsistency.quorum.required(of: rule.isJoint ? ownerCount - 1 : ownerCount)
    }

    /// Whether no read can have returned a version that this many owners never held.
    func wasNeverRead(rejections: Int) -> Bool { ownerCount - rejections < pastSize }

    /// Whether no read can have returned a version that only these many owners may have held, of
    /// which `earlierHolders` were owners in the earlier epochs.
    func wasNeverRead(holders: Int, earlierHolders: Int) -> Bool {
        holders < size && earlierHolders < earlierSize
    }

    /// Whether the write has known only the present owners.
    var isUnchanged: Bool { earlierSize == .max }

    /// Whether no read has returned or will return a version that this many owners never held.
    func isNeverRead(rejections: Int) -> Bool {
        wasNeverRead(rejections: rejections) && ownerCount - rejections < adjacentSize
    }

    /// Records that the version may have been sent in the epoch before this one.
    mutating func includePreviousEpoch() { earlierSize = min(earlierSize, adjacentSize) }

    /// The quorum for a new list of owners, which lacks `departed` of the present ones.
    ///
    /// - Parameter departedEarlierOwners: How many of those were owners in the earlier epochs too.
    func rerouted(ownerCount: Int, rule: QuorumRule, departed: Int, departedEarlierOwners: Int)
        -> WriteQuorum
    {
        var next = WriteQuorum(ownerCount: ownerCount, rule: rule)
        next.earlierSize = min(size - departed, earlierSize - departedEarlierOwners, adjacentSize)
        // Before a move that only drops an owner, a quorum was a majority of the same owners.
        let beginsDrop =
            rule.isJoint && !self.rule.isJoint && departed == 0 && ownerCount == self.ownerCount
        if !beginsDrop { next.earlierSize = min(next.earlierSize, next.adjacentSize) }
        return next
    }
}
