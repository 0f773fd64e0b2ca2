package import GrepvineDistCore
import GrepvineJSON

/// Formats a topology report as JSON. The command line adds the text forms.
package struct TopologyFormatter {
    /// One member with its numbers of partition replicas.
    package struct Row {
        package let member: Member
        package let state: TopologyReport.MemberState
        package let isInCouncil: Bool
        /// The replicas that the member holds now and at the end of the plan, and those that it
        /// has yet to receive.
        package var current = 0
        package var target = 0
        var incoming = 0
    }

    package let report: TopologyReport
    package let rows: [Row]
    package var topology: Topology { report.topology }

    package init(_ report: TopologyReport) {
        let (topology, council) = (report.topology, report.topology.council)
        var rows = zip(topology.members, report.members).map {
            Row(member: $0, state: $1, isInCouncil: council.contains($0.id))
        }
        for partition in Partition.all {
            let current = topology.establishedOwners(of: partition).compactMap(topology.position)
            for index in current { rows[index].current += 1 }
            for index in topology.targetOwners(of: partition).compactMap(topology.position) {
                rows[index].target += 1
                if !current.contains(index) { rows[index].incoming += 1 }
            }
        }
        self.report = report
        self.rows = rows.sorted { $0.state.name < $1.state.name }
    }

    /// An estimate of the bytes that have yet to be copied.
    package var remainingBytes: Int {
        let copies: Int = rows.map(\.incoming).reduce(0, +)
        let (bytes, overflows) = copies.multipliedReportingOverflow(by: report.partitionBytes)
        return overflows ? .max : bytes
    }

    package var json: String { json(listsOwners: false) }

    package func json(listsOwners: Bool) -> String {
        JSONWriter.line { json in
            json.member("cluster", topology.cluster)
            json.member("epoch", topology.epoch)
            json.member("replicas", topology.replicas)
            json.member("moving", topology.plan != nil)
            json.member("rolling_back", topology.plan?.isRollback ?? false)
            json.member("total_moves", topology.plan?.moveCount ?? 0)
            json.member("remaining_moves", topology.remainingMoves)
            json.member("joint_moves", topology.rebalance.moves.count)
            json.member("remaining_bytes", remainingBytes)
            json.member("obstacles", report.obstacles)
            json.objects("members", of: rows) { Self.write($1, to: &$0) }
            json.member("waiting", encoding: report.waiting)
            if listsOwners { writeOwners(to: &json) }
        }
    }

    /// Writes the established owners of every partition, and the current or next move of those
    /// that have one. Both name a member by its index in `rows`.
    private func writeOwners(to json: inout JSONWriter) {
        let indexes = Dictionary(uniqueKeysWithValues: zip(rows.map(\.member.id), rows.indices))
        json.array("owners") { json in
            for partition in Partition.all {
                let owners = topology.establishedOwners(of: partition).compactMap { indexes[$0] }
                json.array { json in
                    for owner in owners { json.value(owner) }
                }
            }
        }
        json.array("moves") { json in
            for partition in Partition.all {
                let joint = topology.move(of: partition)
                guard let move = joint ?? topology.nextMove(of: partition) else { continue }
                json.object { json in
                    json.member("partition", Int(partition.number))
                    json.member("from", move.source.flatMap { indexes[$0] })
                    json.member("to", move.destination.flatMap { indexes[$0] })
                    json.member("joint", joint != nil)
                }
            }
        }
    }

    private static func write(_ row: Row, to json: inout JSONWriter) {
        json.member("name", row.state.name)
        json.member("id", "\(row.member.id)")
        json.member("state", "\(row.member.state)")
        json.member("condition", row.state.condition.rawValue)
        json.member("address", "\(row.member.address)")
        json.member("zone", row.member.zone)
        json.member("council", row.isInCouncil)
        json.member("weight", row.member.weight)
        json.member("partitions", row.current)
        json.member("target_partitions", row.target)
        json.member("data_bytes", row.state.dataBytes)
        json.member("received_bytes", row.state.receivedBytes)
    }
}
