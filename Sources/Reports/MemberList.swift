package import GrepvineDistCore

/// The nodes known to gossip, split into cluster members and live non-members. A non-member is
/// waiting to join, and does not affect the cluster's health.
package struct MemberList: Sendable {
    package let topology: Topology
    package let members: [MemberStatus]
    package let nonMembers: [MemberStatus]

    package init(_ topology: Topology, _ statuses: [MemberStatus]) {
        self.topology = topology
        let ids = Set(topology.members.map(\.id))
        members = statuses.filter { ids.contains($0.id) }
        nonMembers = statuses.filter { status in
            !ids.contains(status.id) && [.alive, .suspect].contains(status.liveness)
        }
    }
}
