/// One node's view of the members, the rebalance in progress and the nodes that wait to join.
package struct TopologyReport: Hashable, Sendable, Validated {
    /// Whether a member can serve requests, as seen by the reporting node.
    package enum Condition: String, Sendable, Codable {
        case up, recovering
        /// The member is not connected, but gossip has not declared it dead yet.
        case unreachable
        case dead
    }

    /// What the topology does not record about a member.
    package struct MemberState: Hashable, Sendable, Codable {
        /// The member's current name, which may differ from the one that it joined with.
        package var name: String
        package var condition: Condition
        /// The size in bytes of the member's records and key index; nil if it has not reported it.
        package var dataBytes: Int?
        /// The bytes that the member has received for the current plan, or for the last one.
        package var receivedBytes: Int

        package init(name: String, condition: Condition, dataBytes: Int?, receivedBytes: Int) {
            self.name = name
            self.condition = condition
            self.dataBytes = dataBytes
            self.receivedBytes = receivedBytes
        }
    }

    /// A live node that is not a member.
    package struct WaitingNode: Hashable, Sendable, Codable {
        /// What a node that is not a member waits for.
        package enum Admission: String, Sendable, Codable {
            /// The node has not asked to join: it is still starting, or wants to replace a member.
            case notRequested = "not-requested"
            /// The node will be admitted without any action by an operator.
            case automatic
            /// The node waits for `grepvine topology apply`.
            case manual
            /// The node cannot be admitted until an operator has removed an obstacle.
            case refused
        }

        package var name: String
        package var address: GrepvineAddress
        package var admission: Admission
        /// A human-readable explanation of why the node is not a member yet.
        package var reason: String

        package init(name: String, address: GrepvineAddress, admission: Admission, reason: String) {
            self.name = name
            self.address = address
            self.admission = admission
            self.reason = reason
        }
    }

    package var topology: Topology
    /// One entry for each of `topology.members`, in the same order.
    package let members: [MemberState]
    package var waiting: [WaitingNode] = []
    /// Human-readable reasons why some or all moves of the plan cannot proceed.
    package var obstacles: [String] = []
    /// The average size of one replica of a partition, in bytes.
    package var partitionBytes = 0

    package init(topology: Topology, members: [MemberState]) {
        precondition(
            members.count == topology.members.count,
            "\(members.count) states for \(topology.members.count) members")
        self.topology = topology
        self.members = members
    }

    package var isValid: Bool { members.count == topology.members.count }
}
