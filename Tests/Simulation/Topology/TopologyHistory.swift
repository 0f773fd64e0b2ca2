import GrepvineDistCore
import GrepvineNodeCore

/// Every topology that a node has adopted in a run with a `TopologyScript`.
struct TopologyHistory {
    private var byEpoch: [UInt64: Topology] = [:]
    /// The topology with the highest epoch.
    private(set) var latest: Topology?
    /// The voters that have accepted each ballot for the successor of `latest`.
    private var voters: [GrepvineVersion: Set<NodeID>] = [:]
    /// The successor that a majority of the council has accepted, and no node has adopted yet.
    private(set) var chosen: Topology?

    /// The fewest owners that a partition has had in any epoch; nil if none has been recorded.
    var fewestOwners: Int? {
        byEpoch.values.flatMap { topology in
            Partition.all.map { topology.establishedOwners(of: $0).count }
        }.min()
    }

    /// Records an adoption. Returns false if another topology was adopted for the same epoch.
    mutating func record(_ topology: Topology) -> Bool {
        if let known = byEpoch[topology.epoch] { return known.digest == topology.digest }
        byEpoch[topology.epoch] = topology
        if topology.epoch > latest?.epoch ?? 0 {
            latest = topology
            voters = [:]
            chosen = nil
        }
        return true
    }

    /// Records that a node has accepted a proposal.
    mutating func recordVote(of node: NodeID, for proposal: RegisterVotes.Proposal) {
        guard let latest, proposal.topology.epoch == latest.epoch + 1, latest.council.contains(node)
        else { return }
        let accepted = voters[proposal.ballot, default: []].union([node])
        voters[proposal.ballot] = accepted
        if accepted.count * 2 > latest.council.count { chosen = proposal.topology }
    }

    /// Forgets another topology of the same epoch and all later ones, if one member decided them.
    mutating func forgetSoleDecisions(replacedBy new: Topology) {
        let epoch = new.epoch
        guard let known = byEpoch[epoch], known.digest != new.digest,
            let before = byEpoch[epoch - 1], before.council.count == 1,
            byEpoch.allSatisfy({
                $0.key < epoch || $0.key == latest?.epoch || $0.value.council == before.council
            })
        else { return }
        byEpoch = byEpoch.filter { $0.key < epoch }
        latest = before
        voters = [:]
        chosen = nil
    }

    /// The nodes that have owned a partition in `epoch` or later, each with whether it has given
    /// the partition up in that time.
    func owners(of partition: Partition, since epoch: UInt64) -> [NodeID: Bool] {
        var hasGivenUp: [NodeID: Bool] = [:]
        for number in epoch...max(epoch, latest?.epoch ?? 0) {
            guard let owners = byEpoch[number]?.owners(of: partition) else { continue }
            for former in Array(hasGivenUp.keys) where !owners.contains(former) {
                hasGivenUp[former] = true
            }
            for owner in owners where hasGivenUp[owner] == nil { hasGivenUp[owner] = false }
        }
        return hasGivenUp
    }
}
