import GrepvineDistCore

/// The time since a member's lease has ended, in which it keeps its records but uses none (rule M7).
///
/// A removal needs a majority of a council, and only a restart makes a voter forget it. The member
/// has therefore not been removed if every such majority includes a voter that grants it a lease
/// in the same boot as before the gap.
struct LeaseGap {
    /// What the grants so far say about the member's records.
    enum Verdict {
        /// No removal has been decided.
        case keep
        /// Voters that have not answered yet may still show that.
        case wait
        /// Voters may have decided a removal and forgotten it.
        case drop
    }

    /// The length of the lease that has ended.
    let length: Duration
    /// The boot of each member at its last grant before the gap. It is empty if the holder has just
    /// started.
    let boots: [NodeID: UInt64]
    /// The members that may have been in a council during the gap.
    private var voters: Set<NodeID>
    /// The smallest majority of those councils.
    private var majority: Int
    /// Until when to wait for more voters; nil while the grants make no lease.
    private var deadline: Instant?

    init(length: Duration, boots: [NodeID: UInt64], council: [NodeID]) {
        self.length = length
        self.boots = boots
        voters = Set(council)
        majority = GrepvineConsistency.quorum.required(of: council.count)
    }

    /// Follows a change of the topology. If members have changed in epochs that this node has
    /// skipped, any of them may have been in a council.
    mutating func adopt(_ new: Topology, after old: Topology) {
        voters.formUnion(new.council)
        majority = min(majority, GrepvineConsistency.quorum.required(of: new.council.count))
        let hasSameMembers = new.members.elementsEqual(old.members) {
            $0.id == $1.id && $0.state == $1.state
        }
        guard new.epoch > old.epoch + 1, !hasSameMembers else { return }
        voters.formUnion((old.members + new.members).map(\.id))
    }

    /// Whether the grant comes from the same boot as before the gap.
    func trusts(_ grant: MembershipLease.Grant) -> Bool { boots[grant.voter] == grant.bootEpoch }

    /// Records that the running grants make no lease, so that the wait begins again with the next.
    mutating func cancelWait() { deadline = nil }

    /// Decides while the running grants make a lease. The wait lasts as long as a lease, after
    /// which the council removes the voters that are still missing.
    ///
    /// - Parameters:
    ///   - grantors: The voters whose running grants this gap trusts.
    ///   - isLost: Whether a member has restarted or is no longer a member.
    mutating func verdict(
        trusting grantors: [NodeID], isLost: (NodeID) -> Bool, at now: Instant
    ) -> Verdict {
        let missing = voters.subtracting(grantors)
        if missing.count < majority { return .keep }
        let end = deadline ?? now + length
        deadline = end
        let lost = missing.count { boots[$0] == nil || isLost($0) }
        return lost < majority && now < end ? .wait : .drop
    }
}
