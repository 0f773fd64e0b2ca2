import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

extension Command {
    package static let repair = Command(
        "repair", summary: "Start anti-entropy repair now and show its status.",
        details: [
            "Anti-entropy repair always runs in the background; this command starts it"
                + " immediately on every live member. Exit code 3 means that a member did not"
                + " reply or, without --watch, is down.",
            "With --watch, exit code 1 means that a replica is unreachable, so not all"
                + " replicas are known to be in sync.",
        ]
    ) { invocation in
        let values = invocation.values
        let partition = values[.partition].map { Partition(number: UInt16($0)) }
        let request = RepairRequest(partition: partition, startsRepair: true)
        return try await invocation.cluster.use { client in
            var watch = RepairMonitor(client: client, request: request, console: invocation.console)
            let memberList = try await MemberList.fetch(client)
            try await watch.start(on: memberList)
            if values[.watchRepair] { try await watch.wait(for: memberList) }
            invocation.print(watch.table, json: watch.json + "\n")
            if watch.isMissingReplies { return .partial }
            if values[.watchRepair] { return watch.reachedAllReplicas ? .success : .negative }
            return memberList.members.allSatisfy { $0.liveness == .alive } ? .success : .partial
        }
    }
}

/// Starts anti-entropy repair on all live members and tracks their progress.
private struct RepairMonitor {
    let client: GrepvineClient
    let request: RepairRequest
    let console: Console
    private let startedAt = ContinuousClock.now
    var nodes: [(member: MemberStatus, report: RepairReport)] = []
    var throttle = ProgressThrottle()
    /// Whether a live member failed to return its repair report.
    var isMissingReplies = false

    /// Starts repair on each live member, skipping those that own none of the requested partitions.
    mutating func start(on memberList: MemberList) async throws {
        for warning in memberList.warnings { console.warn(warning) }
        for member in memberList.members {
            guard member.liveness == .alive else {
                console.warn("skipped \(member.name), whose state is \(member.liveness)")
                continue
            }
            do throws(GrepvineError) {
                let address = memberList.address(of: member)
                nodes.append((member, try await client.repair(request, of: address)))
            } catch {
                if error.code == .permissionDenied { throw error }
                if await hasNothingToRepair(member, after: error, memberList) { continue }
                isMissingReplies = true
                console.warn("\(member.name): \(CommandError(error).message)")
            }
        }
        if nodes.isEmpty { throw CommandError("no live member has anything to repair") }
    }

    /// Whether a request failed only because the member does not own the requested partition, has
    /// not heard of its admission yet, or has left the cluster since `memberList` was fetched.
    private func hasNothingToRepair(
        _ member: MemberStatus, after failure: GrepvineError, _ memberList: MemberList
    ) async -> Bool {
        let isJoining = memberList.topology.member(member.id)?.state == .joining
        if failure.code == .notOwner || failure.code == .notReady && isJoining { return true }
        guard let current = try? await MemberList.fetch(client, after: memberList) else {
            return false
        }
        return current.topology.member(member.id) == nil
    }

    /// Polls until all reachable replicas have been found in sync since the repair started.
    mutating func wait(for memberList: MemberList) async throws {
        while !isFinished {
            if let text = throttle.textIfDue(progress, at: startedAt.duration(to: .now)) {
                console.printMessage(text)
            }
            try await Task.sleep(for: .milliseconds(500))
            let statusRequest = RepairRequest(partition: request.partition)
            for (index, node) in nodes.enumerated().reversed() {
                do throws(GrepvineError) {
                    nodes[index].report = try await client.repair(
                        statusRequest, of: memberList.address(of: node.member))
                } catch {
                    guard await hasNothingToRepair(node.member, after: error, memberList) else {
                        throw error
                    }
                    nodes.remove(at: index)
                }
            }
        }
    }

    private var isFinished: Bool {
        let elapsed = startedAt.duration(to: .now)
        return nodes.allSatisfy { _, report in
            report.running == 0 && report.recovering == 0
                && report.maxTimeSinceInSync.map { $0 <= elapsed } ?? false
        }
    }

    /// Whether every replica was reachable for comparison.
    var reachedAllReplicas: Bool { nodes.allSatisfy { $0.report.unreachable == 0 } }

    private var progress: String {
        nodes.map { member, report in
            "\(member.name): \(report.differing) of \(report.partitions) differ,"
                + " \(report.running.counted("exchange")),"
                + " \(report.applied.counted("record")) repaired"
        }.joined(separator: "; ")
    }

    var table: String {
        let columns = [
            "name", "partitions", "differ", "dirty", "recovering", "unreachable", "hints",
            "last sync",
            "running", "rounds", "differences", "repaired", "sent", "received",
        ]
        let rows = nodes.map { member, report in
            [
                member.name, "\(report.partitions)", "\(report.differing)", "\(report.dirty)",
                "\(report.recovering)", "\(report.unreachable)", "\(report.hints)",
                report.maxTimeSinceInSync.map { "\($0.wholeMilliseconds / 1000)s" } ?? "never",
                "\(report.running)", "\(report.rounds)", "\(report.differences)",
                "\(report.applied)", "\(report.sentBytes)", "\(report.receivedBytes)",
            ]
        }
        return TextTable.text([columns] + rows, leftAligned: 1)
    }

    var json: String {
        JSONWriter.text { json in
            json.objects(of: nodes) { json, node in
                json.member("name", node.member.name)
                json.members(of: node.report)
            }
        }
    }
}
