import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

extension Command {
    package static let awaitSync = Command(
        "await-sync",
        summary: "Wait until all earlier writes have reached all of their replicas.",
        details: [
            "Hinted handoff and anti-entropy repair always run in the background. This"
                + " command starts them immediately and waits until they finish, even if a"
                + " replica is down.",
            "Exit code 1 means that --timeout expired; the output shows what is still out"
                + " of sync.",
        ]
    ) { invocation in
        try await invocation.cluster.use { client in
            var wait = SyncWaiter(
                client: client, console: invocation.console, timeout: invocation.values[.timeout])
            let isDone = try await wait.run()
            invocation.print(wait.text(isDone: isDone), json: wait.json(isDone: isDone))
            return isDone ? .success : .negative
        }
    }
}

/// Polls all members until the data that each held at the start is known to be on all replicas.
private struct SyncWaiter {
    /// The synchronisation state that one member last reported.
    struct NodeSyncState: Encodable {
        let name: String
        let inSync: Bool
        let state: String
    }

    let client: GrepvineClient
    let console: Console
    let timeout: Duration
    private let startedAt = ContinuousClock.now
    /// The latest state of each member.
    var nodes: [NodeSyncState] = []
    var lastMemberList: MemberList?
    var throttle = ProgressThrottle()
    /// Names of live nodes that are visible in gossip but are not cluster members.
    var nonMembers: [String]?

    /// Polls until all members are in sync. Returns false on timeout.
    mutating func run() async throws -> Bool {
        while true {
            try await poll()
            if nodes.allSatisfy(\.inSync) { return true }
            guard elapsed < timeout else { return false }
            if let text = throttle.textIfDue(progress, at: elapsed) { console.printMessage(text) }
            try await Task.sleep(for: min(.milliseconds(200), timeout - elapsed))
        }
    }

    private var elapsed: Duration { startedAt.duration(to: .now) }

    /// Fetches each member's repair report, and starts anti-entropy on those not yet known to be in
    /// sync.
    private mutating func poll() async throws {
        var states: [NodeSyncState] = []
        let memberList = try await MemberList.fetch(client, after: lastMemberList)
        lastMemberList = memberList
        if nonMembers == nil {
            for warning in memberList.warnings { console.warn(warning) }
            nonMembers = memberList.nonMembers.map(\.name)
        }
        for member in memberList.members {
            let wasInSync = nodes.first { $0.name == member.name }?.inSync ?? false
            let request = RepairRequest(startsRepair: !wasInSync)
            // A member is in sync if its data was last found fully replicated after the wait began.
            // It reports how long ago that was as of its reply, so taking the elapsed time before
            // the request errs on the safe side.
            let requestedAt = elapsed
            var report: RepairReport?
            do throws(GrepvineError) {
                report = try await client.repair(request, of: memberList.address(of: member))
            } catch {
                // Waiting helps if a member is down, but not if it refuses the caller.
                if error.code == .permissionDenied || error.code == .unauthenticated { throw error }
            }
            let isProven = report?.maxTimeSinceReplicated.map { $0 < requestedAt } ?? false
            let inSync = isProven && report?.recovering == 0
            let state = inSync ? "in sync" : report.map(Self.backlog) ?? "not responding"
            states.append(NodeSyncState(name: member.name, inSync: inSync, state: state))
        }
        nodes = states
    }

    private var progress: String {
        nodes.map { "\($0.name): \($0.state)" }.joined(separator: "; ")
    }

    private static func backlog(in report: RepairReport) -> String {
        var parts: [String] = []
        if report.unreachable > 0 {
            parts.append("\(report.unreachable.counted("partition")) with an unreachable replica")
        }
        if report.recovering > 0 {
            parts.append("\(report.recovering.counted("partition")) recovering")
        }
        if report.hints > 0 { parts.append(report.hints.counted("hint")) }
        if report.differing > 0 {
            parts.append(report.differing.counted("partition differs", "partitions differ"))
        }
        return parts.isEmpty ? "comparing" : parts.joined(separator: ", ")
    }

    func text(isDone: Bool) -> String {
        isDone
            ? "in sync: all earlier writes have reached all of their replicas\n"
            : "not in sync after \(timeout): \(progress)\n"
    }

    func json(isDone: Bool) -> String {
        JSONWriter.line { json in
            json.member("in_sync", isDone)
            json.member("milliseconds", elapsed.wholeMilliseconds)
            json.member("nodes", encoding: nodes)
            json.member("non_members", nonMembers ?? [])
        }
    }
}
