import GrepvineDataTypes
import GrepvineDistCore

/// State of a client's read on the fast path (docs/design/replication.md).
struct PendingFastRead {
    let request: RequestID
    let hash: KeyHash
    let level: GrepvineConsistency
    let startedAt: Instant
    let deadline: Instant
    /// When to send a hedged request to one more replica; `distantFuture` if no hedge is pending.
    var hedgeAt = Instant.distantFuture
    /// Number of replies required from other replicas.
    let requiredReplies: Int
    /// Whether the local replica counts towards the level. It then supplies the value, and the others
    /// return only versions.
    let isLocalOwner: Bool
    /// Whether a Redis connection waits for the read, and takes its reply from `FastPathReplies`.
    let usesFastReply: Bool
    /// The version on which all replies so far agree.
    private(set) var version: GrepvineVersion?
    /// The index in `ReadPath.bufferedRecords`, while the read waits for enough matching versions.
    var record: SlotArray<[UInt8]>.Index?
    /// The index in `ReadPath.quorumReads`, if the read is not a client's GET.
    var quorumRead: SlotArray<QuorumReadRequest>.Index?
    /// The index in `ReadPath.commands`, if the client wants the reply to a command.
    var command: SlotArray<AtomicCommand>.Index?
    /// The part of a string that the command needs.
    var access = StringAccess.value
    /// The size of the prepare that is stored after the key; 0 if the read has no ballot.
    let prepareSize: UInt8
    /// Whether the local replica was read when the read began, instead of when it ends.
    var hasLocalVersion = false
    /// Bit sets indexed by position in the key's owner list: the replicas that were queried, those
    /// queried for the value, and those that have replied.
    private(set) var queried: UInt16 = 0
    private(set) var queriedForValue: UInt16 = 0
    private(set) var replied: UInt16 = 0

    /// The kind of frame in which a replica is queried.
    func requestKind(forValue: Bool) -> PeerMessageKind {
        prepareSize > 0 ? .prepareBatch : forValue ? .readBatch : .versionBatch
    }

    func wasQueried(_ ownerIndex: Int) -> Bool { queried >> UInt16(ownerIndex) & 1 == 1 }

    func awaitsReply(_ ownerIndex: Int) -> Bool {
        (queried & ~replied) >> UInt16(ownerIndex) & 1 == 1
    }

    /// Whether the read needs the value from another replica, and none that was asked for it has
    /// replied.
    var awaitsValue: Bool { !isLocalOwner && queriedForValue & replied == 0 }

    mutating func markQueried(_ ownerIndex: Int, forValue: Bool) {
        queried |= 1 << UInt16(ownerIndex)
        if forValue { queriedForValue |= 1 << UInt16(ownerIndex) }
    }

    /// Whether a replica's version gives the same result as the replies so far. A client's read is
    /// a miss if no replica has a record, even if their eviction floors differ (rule E1).
    func agrees(with other: GrepvineVersion) -> Bool {
        guard let version else { return false }
        func lacksRecord(_ version: GrepvineVersion) -> Bool {
            version == .zero || version.isUpperBound
        }
        return version == other || quorumRead == nil && lacksRecord(version) && lacksRecord(other)
    }

    /// Records a replica's reply. Returns false if it disagrees with earlier replies.
    mutating func recordReply(_ version: GrepvineVersion, from ownerIndex: Int) -> Bool {
        guard self.version == nil || agrees(with: version) else { return false }
        self.version = version
        replied |= 1 << UInt16(ownerIndex)
        return true
    }

    /// Whether enough replicas have replied, and the value is either local or has been returned by
    /// one of them.
    var isComplete: Bool { replied.nonzeroBitCount >= requiredReplies && !awaitsValue }

    /// Checks that the read may return, once the local replica agrees if this node is an owner.
    @inline(__always)
    func assertQuorum(of owners: @autoclosure () -> Int) {
        let count = replied.nonzeroBitCount + (isLocalOwner ? 1 : 0)
        costlyInvariant(
            level == .one || count * 2 > owners(), rule: "R2",
            "only \(count) of \(owners()) owners hold the version that a read returns")
    }
}
