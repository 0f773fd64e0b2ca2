package import GrepvineDistCore
import GrepvineGossip

/// Queries about zones. The topology's record of a member's zone counts, not the member's current
/// `--zone`, because the replicas were placed by it (docs/design/replication.md).
extension NodeContext {
    /// This node's zone; empty if it has none or is not a member.
    var zone: String { topology?.member(id)?.zone ?? "" }

    /// Whether this node has a zone and the member is not in it.
    func isInOtherZone(_ node: NodeID) -> Bool {
        !zone.isEmpty && topology?.member(node)?.zone != zone
    }

    /// The owners that count for a request at this level; nil if all of them do.
    func localQuorum(of partition: Partition, at level: Consistency) -> LocalQuorum? {
        level == .localQuorum ? topology?.localQuorum(of: partition, in: zone) : nil
    }

    /// The number of replies that a request coordinated by this node needs.
    package func repliesNeeded(at level: Consistency, for partition: Partition) -> Int {
        localQuorum(of: partition, at: level)?.size
            ?? topology?.repliesNeeded(at: level, for: partition) ?? 1
    }

    /// Whether this node reaches enough of the partition's owners for a request at this level.
    package func canServe(_ partition: Partition, at level: Consistency) -> Bool {
        let owners = localQuorum(of: partition, at: level)?.owners
        let reachable = (owners ?? topology?.owners(of: partition) ?? []).count { isReachable($0) }
        return reachable >= repliesNeeded(at: level, for: partition)
    }

    /// Describes a `--zone` or `--host-label` that contradicts the placement of this node's
    /// replicas; nil if there is none. A host label may change, as it does in containers, unless it
    /// becomes that of another member.
    package var locationProblem: String? {
        guard let topology, topology.members.count > 1, let member = topology.member(id) else {
            return nil
        }
        // The topology may have a label as it was gossiped.
        func matches(_ label: String, _ other: String) -> Bool {
            let limit = GossipLimit.maxLabelLength
            return label.truncated(toBytes: limit) == other.truncated(toBytes: limit)
        }
        func describe(_ flag: String, _ current: String, _ recorded: String) -> String {
            "\(flag) is \"\(current)\", but this node's replicas are placed for \"\(recorded)\";"
                + " restore that value, or let the node leave and join again"
        }
        if !matches(configuration.zone, member.zone) {
            return describe("--zone", configuration.zone, member.zone)
        }
        guard !configuration.host.isEmpty, !matches(configuration.host, member.host),
            topology.members.contains(where: { matches($0.host, configuration.host) })
        else { return nil }
        return describe("--host-label", configuration.host, member.host)
    }
}
