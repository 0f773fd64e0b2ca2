package import GrepvineDistCore

/// State of a QUORUM write on the fast path (docs/design/replication.md).
package struct PendingFastWrite {
    /// The operation that a write belongs to.
    enum Role {
        case set
        /// Paxos phase 2. The purpose is in `WritePath.purposes` until the outcome is reported.
        case accept(purpose: SlotArray<PendingWrite.Purpose>.Index)
    }

    var role = Role.set
    let request: RequestID
    package let version: GrepvineVersion
    let hash: KeyHash
    let startedAt: Instant
    let deadline: Instant
    /// Number of replicas of the key.
    let owners: Int
    /// This node's bit in `holders`, the bit set of replicas that have stored the record; 0 if this
    /// node does not own the key.
    let localBit: UInt16
    /// Whether the write is a Redis SET or an ingested document, whose reply can go through
    /// `ClientReplies.add` without a `Response`.
    let usesFastReply: Bool
    /// The replicas that have stored the record, one bit per position in the owner list.
    private(set) var holders: UInt16 = 0
    /// The lagging replicas to which the write was not sent, as a bit set like `holders`.
    let skipped: UInt16
    /// The relative expiry, if one was requested. It counts from the version's timestamp.
    let ttl: Duration?
    /// Whether the reply has been sent to the client.
    private(set) var hasReplied = false

    /// Whether this node owns the key. If so, it stores the record last.
    var isLocalOwner: Bool { localBit != 0 }

    /// Number of replicas that must store the record before the client gets its reply.
    var requiredAcks: Int { GrepvineConsistency.quorum.required(of: owners) }

    func isHeld(by ownerIndex: Int) -> Bool { holders >> UInt16(ownerIndex) & 1 == 1 }

    func wasSkipped(_ ownerIndex: Int) -> Bool { skipped >> UInt16(ownerIndex) & 1 == 1 }

    func awaitsAck(from ownerIndex: Int) -> Bool {
        !isHeld(by: ownerIndex) && !wasSkipped(ownerIndex)
    }

    var hasSkippedOwners: Bool { skipped != 0 }

    /// Whether the client has its reply, and every replica that was sent the record has stored it.
    var isFinished: Bool { hasReplied && (holders | skipped).nonzeroBitCount == owners }

    /// Records a replica's acknowledgement. Returns true if it completes the quorum, counting the
    /// local write that is still to come if this node is an owner.
    mutating func recordAck(from ownerIndex: Int) -> Bool {
        guard !isHeld(by: ownerIndex) else { return false }
        holders |= 1 << UInt16(ownerIndex)
        return !hasReplied && holders.nonzeroBitCount == requiredAcks - (isLocalOwner ? 1 : 0)
    }

    /// Checks that the write may be acknowledged, once this node has stored it if it is an owner.
    @inline(__always)
    func assertQuorum() {
        let count = (holders | localBit).nonzeroBitCount
        invariant(
            count * 2 > owners, rule: "W1", "only \(count) of \(owners) owners have \(version)")
        invariant(!hasReplied, rule: "W4", "\(version) gets a second outcome")
    }

    /// Records that the client has its reply and that this node, if it is an owner, has stored the
    /// record.
    mutating func markReplied() {
        holders |= localBit
        hasReplied = true
    }
}
