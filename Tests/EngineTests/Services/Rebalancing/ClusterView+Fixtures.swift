import GrepvineDistCore

@testable import GrepvineNodeCore
@testable import GrepvineServices

extension ClusterView {
    static func id(_ number: Int) -> NodeID { NodeID(high: UInt64(number), low: 1) }

    static func member(_ number: Int) -> Member {
        Member(
            id: id(number), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 1))
    }

    /// A view of a new cluster with the members n1, n2 and so on, which are all running.
    static func healthy(members count: Int, replicas: Int = 3) -> ClusterView {
        healthy(
            Topology.initial(
                cluster: "c", clusterID: id(99), members: (1...count).map(member),
                replicas: replicas))
    }

    /// A view in which every member is reachable, can vote and has adopted the topology.
    static func healthy(_ topology: Topology) -> ClusterView {
        var view = ClusterView(topology)
        var report = RebalanceReport()
        report.flags = .isVoter
        report.epoch = topology.epoch
        for member in topology.members {
            view.reachable.insert(member.id)
            view.reports[member.id] = report
        }
        return view
    }

    /// This view after gossip has declared the members dead a minute ago.
    func killing(_ numbers: Int...) -> ClusterView {
        var view = self
        for id in numbers.map(Self.id) {
            view.reachable.remove(id)
            view.downFor[id] = .seconds(60)
        }
        return view
    }

    /// This view with a node that waits to join.
    func offering(_ number: Int) -> ClusterView {
        var view = self
        view.candidates.append(Self.member(number))
        return view
    }

    /// A healthy view of the topology that starts the change.
    func starting(_ change: TopologyChange) throws -> ClusterView {
        .healthy(try topology(after: change) ?? topology)
    }
}
