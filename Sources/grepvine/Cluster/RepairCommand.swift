import GrepvineClient
import GrepvineDistCore
import GrepvineTransport

extension Command {
    static let repair = Command(
        "repair", summary: "Let nodes compare their replicas now, and show how they stand.",
        details: [
            "Nodes compare and repair by themselves all the time; this only hastens it. Every "
                + "member that is alive is asked; exit code 3 means that one of them did not "
                + "answer.",
            "With --watch the exit code is 1 when some owner cannot be reached, so that not all is "
                + "known to be the same.",
        ]
    ) { invocation in
        let values = invocation.values
        let request = RepairRequest(
            partition: values.optionalInteger("partition").map {
                Partition(number: UInt16($0))
            },
            starts: true)
        return try await invocation.cluster.use { client in
            var watch = RepairWatch(client, request, invocation.console)
            try await watch.start()
            if values.toggle("watch") { try await watch.wait() }
            watch.print(json: values.toggle("json"))
            if watch.isMissingAnswers { return .partial }
            return values.toggle("watch") && !watch.isWhole ? .negative : .success
        }
    }
}

/// Nodes that were told to compare, and how far they are.
private struct RepairWatch {
    private let client: Client
    private let request: RepairRequest
    private let console: Console
    private let began = ContinuousClock.now
    private var nodes: [(member: MemberStatus, report: RepairReport)] = []
    private var line = ChangingLine()
    /// Some member that is alive did not say how it stands.
    private(set) var isMissingAnswers = false

    init(_ client: Client, _ request: RepairRequest, _ console: Console) {
        self.client = client
        self.request = request
        self.console = console
    }

    /// Nodes that own nothing of what was asked about are left out.
    mutating func start() async throws {
        let roll = try await Roll.call(client)
        for remark in roll.remarks { console.say("grepvine: \(remark)") }
        for member in roll.members {
            guard member.liveness == .alive else {
                console.say("grepvine: \(member.name) is \(member.liveness) and was not asked")
                continue
            }
            do throws(Failure) {
                nodes.append((member, try await client.repair(request, of: member.address)))
            } catch {
                // It owns nothing of what was asked about.
                if error.code == .notOwner { continue }
                isMissingAnswers = true
                console.say("grepvine: \(member.name): \(Stop(error).message)")
            }
        }
        if nodes.isEmpty { throw Stop("no member that is alive has anything to compare") }
    }

    /// Asks on until everything that can be reached was seen to be the same after the start.
    mutating func wait() async throws {
        while !isOver {
            if let text = line.line(progress, at: began.duration(to: .now)) { console.say(text) }
            try await Task.sleep(for: .milliseconds(500))
            let question = RepairRequest(partition: request.partition)
            for index in nodes.indices {
                nodes[index].report = try await client.repair(
                    question, of: nodes[index].member.address)
            }
        }
    }

    private var isOver: Bool {
        let elapsed = began.duration(to: .now)
        return nodes.allSatisfy { _, report in
            report.running == 0 && report.recovering == 0
                && report.oldestClean.map { $0 <= elapsed } ?? false
        }
    }

    /// Every owner could be compared with.
    var isWhole: Bool { nodes.allSatisfy { $0.report.unreachable == 0 } }

    private var progress: String {
        nodes.map { member, report in
            "\(member.name): \(report.differing) of \(report.partitions) differ,"
                + " \(report.running) exchanges, \(report.applied) records repaired"
        }.joined(separator: "; ")
    }

    func print(json: Bool) {
        console.output.write(json ? self.json + "\n" : table)
    }

    private var table: String {
        let columns = [
            "name", "partitions", "differ", "dirty", "recovering", "unreachable", "hints", "clean",
            "running", "rounds", "differences", "repaired", "sent", "received",
        ]
        let rows = nodes.map { member, report in
            [
                member.name, "\(report.partitions)", "\(report.differing)", "\(report.dirty)",
                "\(report.recovering)", "\(report.unreachable)", "\(report.hints)",
                report.oldestClean.map { "\($0.wholeMilliseconds / 1000)s" } ?? "never",
                "\(report.running)", "\(report.rounds)", "\(report.differences)",
                "\(report.applied)", "\(report.sentBytes)", "\(report.receivedBytes)",
            ]
        }
        return TextTable.text([columns] + rows, leftAligned: 1)
    }

    private var json: String {
        JSONWriter.text { json in
            json.objects(of: nodes) { json, node in
                let (member, report) = node
                json.member("name", member.name)
                json.member("partitions", report.partitions)
                json.member("differing", report.differing)
                json.member("dirty", report.dirty)
                json.member("recovering", report.recovering)
                json.member("unreachable", report.unreachable)
                json.member("cleanMilliseconds", report.oldestClean?.wholeMilliseconds)
                json.member("hints", report.hints)
                json.member("running", report.running)
                json.member("rounds", report.rounds)
                json.member("exchanges", report.exchanges)
                json.member("differences", report.differences)
                json.member("repaired", report.applied)
                json.member("sentBytes", report.sentBytes)
                json.member("receivedBytes", report.receivedBytes)
            }
        }
    }
}
