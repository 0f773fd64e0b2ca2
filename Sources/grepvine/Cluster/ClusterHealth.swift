import GrepvineDistCore
import GrepvineTransport

/// What `status` found out: how each member is doing, and what follows for the cluster.
struct ClusterHealth: Sendable {
    struct Node: Sendable {
        var member: MemberStatus
        /// Nil when it was not asked, or did not answer.
        var condition: NodeCondition?
        var repair: RepairReport?
        /// Why there is no answer.
        var failure: String?
    }

    let problems: [String]
    private let title: String
    private let nodes: [Node]
    private let remarks: [String]

    /// There is no cluster yet.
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
            "\($0.name) at \($0.address) is no member: it waits to be let in, or has a wrong name"
        }
        let topology = roll.topology
        let copies = topology.ownersPerPartition
        let alive = nodes.count { $0.member.liveness == .alive }
        title =
            "cluster \(topology.cluster): \(alive) of \(nodes.count) members alive, "
            + "\(copies) \(copies == 1 ? "copy" : "copies") of each key"
    }

    var isWell: Bool { problems.isEmpty }

    var text: String {
        var text = isWell ? "well\n" : "not well\n"
        for line in problems + remarks { text += "  \(line)\n" }
        guard !nodes.isEmpty else { return text }
        let columns = [
            "name", "state", "address", "keys", "memory", "room", "recovering", "hints", "compared",
        ]
        return text + "\n\(title)\n"
            + TextTable.text([columns] + nodes.map(\.row), leftAligned: 3)
    }

    var json: String {
        JSONWriter.line { json in
            json.member("well", isWell)
            json.member("problems", problems)
            json.member("remarks", remarks)
            json.objects("members", of: nodes) { $1.write(to: &$0) }
        }
    }
}

extension ClusterHealth.Node {
    /// So full that the next large value, or a few small ones, find no room.
    private static let fullShare = 0.97

    /// What is wrong with it, the worst only; nil when nothing is.
    fileprivate var problem: String? {
        if let problem = absence { return problem }
        if let offset = member.clockText, offset != "ok" {
            return "\(member.name) refuses writes: its clock is \(offset) off; set it"
        }
        if let complaint = condition?.complaint { return "\(member.name): \(complaint)" }
        if member.recovering > 0 {
            return "\(member.name) is recovering \(member.recovering) partitions"
        }
        guard let condition, let room = condition.room, !condition.evicts,
            Double(condition.memory) >= Double(room) * Self.fullShare
        else { return nil }
        return "\(member.name) is full and refuses writes: "
            + "\(ByteText.approximate(condition.memory)) of \(ByteText.approximate(room)); raise "
            + "--max-memory, use --eviction s3fifo, or delete something"
    }

    private var absence: String? {
        switch member.liveness {
        case .dead: "\(member.name) at \(member.address) is dead"
        case .left: "\(member.name) at \(member.address) was stopped"
        case .suspect: "\(member.name) at \(member.address) does not answer the other nodes"
        case .alive: failure.map { "\(member.name) does not answer: \($0)" }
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

    /// How long ago the last one of its partitions was seen to be the same everywhere.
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
            json.member("room", condition.room)
        }
        if let repair {
            json.member("hints", repair.hints)
            json.member("comparedMilliseconds", repair.oldestClean?.wholeMilliseconds)
        }
    }
}
