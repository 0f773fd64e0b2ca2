import GrepvineDistCore
import GrepvineTransport

/// The result of `grepvine status`: the health of each member and the problems found.
struct ClusterHealth: Sendable {
    /// One member's gossip state and the health reports that it returned.
    struct Node: Sendable {
        var member: MemberStatus
        /// Nil if the member was not queried or did not reply.
        var condition: NodeCondition?
        var repair: RepairReport?
        /// The error message if the query failed.
        var failure: String?
    }

    let problems: [String]
    private let title: String
    private let nodes: [Node]
    private let remarks: [String]

    /// Creates a report without members, for a cluster that has not formed yet.
    init(problems: [String]) {
        self.problems = problems
        title = ""
        nodes = []
        remarks = []
    }

    init(_ roll: Roll, _ nodes: [Node]) {
        self.nodes = nodes
        problems = nodes.compactMap(\.problem)
        remarks = roll.strays.map {
            "\($0.name) at \($0.address) is not a member: it is waiting to join or has"
                + " the wrong name"
        }
        let topology = roll.topology
        let copies = topology.ownersPerPartition
        let alive = nodes.count { $0.member.liveness == .alive }
        title =
            "cluster \(topology.cluster): \(alive) of \(nodes.count) members alive,"
                + " replication factor \(copies)"
    }

    var isWell: Bool { problems.isEmpty }

    var text: String {
        var text = isWell ? "healthy\n" : "unhealthy\n"
        for line in problems + remarks { text += "  \(line)\n" }
        guard !nodes.isEmpty else { return text }
        let columns = [
            "name", "state", "address", "keys", "memory", "limit", "recovering", "hints", "last sync",
        ]
        return text + "\n\(title)\n"
            + TextTable.text([columns] + nodes.map(\.row), leftAligned: 3)
    }

    var json: String {
        JSONWriter.line { json in
            json.member("healthy", isWell)
            json.member("problems", problems)
            json.member("warnings", remarks)
            json.objects("members", of: nodes) { $1.write(to: &$0) }
        }
    }
}

extension ClusterHealth.Node {
    /// The fraction of the memory limit at which a node is reported as full: one large value or a
    /// few small ones would no longer fit.
    private static let fullShare = 0.97

    /// The member's most severe problem, or nil if it is healthy.
    fileprivate var problem: String? {
        if let problem = absence { return problem }
        if let offset = member.clockText, offset != "ok" {
            return "\(member.name) rejects writes: its clock is off by \(offset); correct"
                + " the system time"
        }
        if let complaint = condition?.complaint { return "\(member.name): \(complaint)" }
        if member.recovering > 0 {
            return "\(member.name) is recovering \(member.recovering) partitions"
        }
        guard let condition, let room = condition.room, !condition.evicts,
            Double(condition.memory) >= Double(room) * Self.fullShare
        else { return nil }
        return "\(member.name) is out of memory and rejects writes:"
            + " \(ByteText.approximate(condition.memory)) of \(ByteText.approximate(room))"
            + " used; raise --max-memory, use --eviction s3fifo, or delete keys"
    }

    private var absence: String? {
        switch member.liveness {
        case .dead: "\(member.name) at \(member.address) is dead"
        case .left: "\(member.name) at \(member.address) was stopped"
        case .suspect: "\(member.name) at \(member.address) is not responding to other nodes"
        case .alive: failure.map { "\(member.name) is not responding: \($0)" }
        }
    }

    fileprivate var row: [String] {
        [
            member.name, member.liveness.rawValue, "\(member.address)",
            condition.map { BenchReport.grouped($0.keys) } ?? "-",
            condition.map { ByteText.approximate($0.memory) } ?? "-",
            condition?.room.map { ByteText.approximate($0) } ?? "-",
            "\(member.recovering)", repair.map { "\($0.hints)" } ?? "-", compared,
        ]
    }

    /// The time since the member's least recently verified partition was found in sync with its
    /// reachable replicas.
    private var compared: String {
        guard let repair, repair.partitions > 0 else { return "-" }
        return repair.oldestClean.map { "\($0.wholeMilliseconds / 1000)s ago" } ?? "not yet"
    }

    fileprivate func write(to json: inout JSONWriter) {
        json.member("name", member.name)
        json.member("state", member.liveness.rawValue)
        json.member("address", "\(member.address)")
        json.member("problem", problem)
        json.member("recovering", member.recovering)
        if let condition {
            json.member("keys", condition.keys)
            json.member("memory", condition.memory)
            json.member("memoryLimit", condition.room)
        }
        if let repair {
            json.member("hints", repair.hints)
            json.member("lastSyncMilliseconds", repair.oldestClean?.wholeMilliseconds)
        }
    }
}
