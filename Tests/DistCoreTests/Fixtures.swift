import GrepvineDistCore

/// Returns the ID of test node `number`. IDs sort in the order of their numbers.
func node(_ number: Int) -> NodeID { NodeID(high: 7, low: UInt64(number)) }

func nodes(_ count: Int) -> [NodeID] { (0..<count).map(node) }

func version(_ clock: Int, _ origin: UInt64 = 2) -> GrepvineVersion {
    GrepvineVersion(clock: HybridTimestamp(rawValue: UInt64(clock)), origin: origin)
}

func member(
    _ number: Int, zone: String = "", host: String = "", weight: UInt16 = 100,
    state: Member.State = .active
) -> Member {
    Member(
        id: node(number), name: "n\(number)",
        address: GrepvineAddress(host: "127.0.0.1", port: 7000),
        zone: zone, host: host, weight: weight, state: state)
}

extension Topology {
    /// The topology of the next epoch with exactly these members, as if its plan had completed.
    func changing(members: [Member]) -> Topology {
        var draft = TopologyDraft(self)
        for old in self.members where !members.contains(where: { $0.id == old.id }) {
            draft.remove(old.id)
        }
        draft.members = members
        draft.replan()
        var planned = TopologyDraft(draft.build())
        planned.finishPlan()
        return planned.build(epoch: epoch + 1)
    }
}

extension Array {
    /// All permutations of the elements. Suitable only for small arrays.
    var permutations: [[Element]] {
        guard count > 1 else { return [self] }
        return indices.flatMap { index in
            var rest = self
            let taken = rest.remove(at: index)
            return rest.permutations.map { [taken] + $0 }
        }
    }
}
