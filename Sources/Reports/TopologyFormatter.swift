package import GrepvineDistCore
import GrepvineJSON

/// Formats a topology report as JSON. The command line adds the text forms.
package struct TopologyFormatter {
    /// One member with its numbers of partition replicas.
    package struct Row: Encodable {
        package let reported: TopologyReport.MemberState
        let id: NodeID
        package let state: String
        package let address: GrepvineAddress
        package let zone: String
        package let council: Bool
        package let weight: Int
        /// The replicas that the member holds now and at the end of the plan.
        package var partitions = 0
        package var targetPartitions = 0
    }

    package let report: TopologyReport
    package let rows: [Row]
    /// The number of replicas that have yet to be copied.
    private var copies = 0
    package var topology: Topology { report.topology }

    package init(_ report: TopologyReport) {
        let topology = report.topology
        let council = report.topology.council
        var rows = zip(topology.members, report.members).map { member, state in
            Row(
                reported: state, id: member.id, state: "\(member.state)", address: member.address,
                zone: member.zone, council: council.contains(member.id), weight: Int(member.weight))
        }
        for partition in Partition.all {
            let current = topology.establishedOwners(of: partition).compactMap(topology.position)
            for index in current { rows[index].partitions += 1 }
            for index in topology.targetOwners(of: partition).compactMap(topology.position) {
                rows[index].targetPartitions += 1
                if !current.contains(index) { copies += 1 }
            }
        }
        self.report = report
        self.rows = rows.sorted { $0.reported.name < $1.reported.name }
    }

    /// An estimate of the bytes that have yet to be copied.
    package var remainingBytes: Int {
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
            json.members(of: report, except: ["topology", "members", "partitionBytes"])
            json.objects("members", of: rows) { json, row in
                json.members(of: row.reported)
                json.members(of: row, except: ["reported"])
            }
            if listsOwners { writeOwners(to: &json) }
        }
    }

    /// Writes the established owners of every partition, and the current or next move of those
    /// that have one. Both name a member by its index in `rows`.
    private func writeOwners(to json: inout JSONWriter) {
        let indexes = Dictionary(uniqueKeysWithValues: zip(rows.map(\.id), rows.indices))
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

}
