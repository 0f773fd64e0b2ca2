import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The result of `grepvine check --safe-to-stop`.
struct StopCheck {
    /// The names of members, or of their processes.
    let names: [String]
    /// The reasons why they must not be stopped now.
    let reasons: [String]
    /// The values of which the named members have the only copy; nil if that is unknown.
    private(set) var singleCopies: (keys: Int, bytes: Int)?

    /// A member that hangs must not delay each round of a script that repeats the check.
    private static let healthTimeout = Duration.seconds(2)

    static func query(_ names: [String], _ client: GrepvineClient) async throws -> StopCheck {
        let topology = try await client.topology()
        var nodes: [ClusterHealth.MemberHealth] = []
        do {
            nodes = try await ClusterHealth.query(client, timeout: healthTimeout).nodes
        } catch {
            // The verdict does not need the permission to read statistics.
            guard error.code == .permissionDenied else { throw error }
        }
        // The verdict comes last, so that it is still true when it is printed.
        var check = StopCheck(names: names, reasons: try await client.reasonsNotToStop(names))
        check.estimateSingleCopies(from: nodes, in: topology)
        return check
    }

    /// Multiplies the partitions that the named members hold by the average witnesses of a replica
    /// whose partition another member holds.
    mutating func estimateSingleCopies(
        from nodes: [ClusterHealth.MemberHealth], in topology: Topology
    ) {
        let holders = Partition.all.map(topology.holder)
        var heldPartitions = 0
        var otherReplicas = 0
        for node in nodes {
            let held = holders.count { $0 == node.member.id }
            let process = topology.member(node.member.id)?.process
            if names.contains(where: { $0 == node.member.name || $0 == process }) {
                heldPartitions += held
            }
            if node.health != nil {
                otherReplicas += max(0, topology.partitions(ownedBy: node.member.id).count - held)
            }
        }
        let reports = nodes.compactMap(\.health)
        guard !reports.isEmpty else { return }
        func share(of amount: (NodeHealth) -> Int) -> Int {
            reports.map(amount).reduce(0, &+) &* heldPartitions / max(1, otherReplicas)
        }
        singleCopies = (share(of: \.witnesses), share(of: \.witnessedBytes))
    }

    var text: String {
        let list = names.joined(separator: ", ")
        var lines = ["\(reasons.isEmpty ? "" : "not ")safe to stop \(list)"] + reasons
        if let singleCopies, singleCopies.keys > 0 {
            let values = singleCopies.keys.counted("value", grouped: true)
            let size = ByteSizeFormat.approximate(singleCopies.bytes)
            lines += [
                "a crash of \(list) would lose the only copy of about \(values) (\(size))",
                "SIGTERM hands them over; full nodes evict keys to take them, so add a spare node"
                    + " first",
            ]
        }
        return lines.joined(separator: "\n  ") + "\n"
    }

    var json: String {
        JSONWriter.line { json in
            json.member("safe", reasons.isEmpty)
            json.member("reasons", reasons)
            json.member("single_copy_keys", singleCopies?.keys)
            json.member("single_copy_bytes", singleCopies?.bytes)
        }
    }
}
