import Grepvine
import GrepvineDistCore
import GrepvineReports

/// The commands that show, preview, start and abort a rebalance.
extension Command {
    package static let topology = Command(
        "topology", summary: "Show the members, their shares of the data and the moves left.",
        details: [
            "Also lists the nodes that wait to join, and what holds up a rebalance.",
            "With --wait, shows progress until no partition is moving and no node is about to"
                + " join. That takes at least three seconds, so that a node that has just been"
                + " started is not missed. Exit code 1 means that --timeout expired.",
        ]
    ) { invocation in
        try await invocation.watchTopology { watcher in
            guard invocation.values[.wait] else {
                return invocation.print(try await watcher.fetch())
            }
            var quiet = QuietCondition()
            try await watcher.finish { quiet.holds(in: $0, at: $1) }
        }
    }

    package static let topologyPlan = Command(
        "topology plan", arguments: "[CHANGE]", arity: 0...Int.max,
        summary: "Show what a change would move, without changing anything.",
        details: [
            "CHANGE is `leave NAME...`, `remove NAME...` or `replicas N`. Without it, the"
                + " change is the admission of the nodes that wait to join. A change that would"
                + " be refused fails with the same error."
        ]
    ) { invocation in
        let change = try TopologyChange(words: invocation.names, force: invocation.values[.force])
        let report = try await invocation.cluster.use {
            try await $0.topologyReport(after: change)
        }
        let formatter = TopologyFormatter(report)
        invocation.print(formatter.previewText(invocation.layout), json: formatter.json)
        return .success
    }

    package static let topologyApply = Command(
        "topology apply", summary: "Admit the nodes that wait to join.",
        details: [
            "New nodes need this only if auto-join is off. They join in one rebalance.",
            "With --wait, exit code 1 means that the join was aborted, that a joining node"
                + " was removed, or that --timeout expired.",
        ]
    ) { try await $0.start(.join) }

    package static let topologyAbort = Command(
        "topology abort", summary: "Stop the current rebalance and move the partitions back.",
        details: [
            "Members that were leaving stay. Nodes that were joining hand their partitions"
                + " back and stop. The removal of a dead member cannot be aborted.",
            "With --wait, exit code 1 means that --timeout expired.",
        ]
    ) { try await $0.start(.abort) }

    package static let check = Command(
        "check", arguments: "NAME...", arity: 1...Int.max,
        summary: "With --safe-to-stop, check whether members can be stopped now.",
        details: [
            "Exit code 0 means that without the named members every partition keeps enough"
                + " reachable, recovered owners for QUORUM, and the council keeps a majority."
                + " Otherwise the exit code is 1, and the output gives the reasons. An unknown"
                + " name gives code 2."
        ]
    ) { invocation in
        try require(
            invocation.values[.safeToStop],
            "no check was selected; usage: grepvine check --safe-to-stop NAME")
        let check = try await invocation.cluster.use {
            try await StopCheck.query(invocation.names, $0)
        }
        invocation.print(check.text, json: check.json)
        return check.reasons.isEmpty ? .success : .negative
    }
}

extension TopologyChange {
    /// Parses the arguments of `grepvine topology plan`.
    init(words: [String], force: Bool) throws(CommandError) {
        let rest = Array(words.dropFirst())
        switch (words.first, rest.count) {
        case (nil, _): self = .join
        case ("leave", 1...): self = .leave(rest)
        case ("remove", 1...): self = .remove(rest, force: force)
        case ("replicas", 1): self = .set(name: "replicas", value: rest[0])
        default:
            throw CommandError(
                "invalid change `\(words.joined(separator: " "))`; expected `leave NAME...`,"
                    + " `remove NAME...` or `replicas N`")
        }
        try require(
            !force || words.first == "remove", "--force applies only to `topology plan remove`")
    }
}

extension Invocation {
    /// The positional arguments as text.
    var names: [String] { arguments.map(\.description) }

    /// Runs a command that succeeds unless it throws.
    func watchTopology(_ body: (inout TopologyWatcher) async throws -> Void) async throws
        -> ExitCode
    {
        try await cluster.use { client in
            var watcher = TopologyWatcher(client, self)
            try await body(&watcher)
            return .success
        }
    }

    func print(_ report: TopologyReport) {
        let formatter = TopologyFormatter(report)
        console.output.write(values[.json] ? formatter.json : formatter.text(layout))
    }

    /// Starts a change and, with `--wait`, waits for the end of its rebalance.
    fileprivate func start(_ change: TopologyChange) async throws -> ExitCode {
        try await watchTopology { watcher in
            _ = try await watcher.fetch()
            let started = try await watcher.submit(change)
            let waits = values[.wait]
            try await watcher.finish { report, _ in
                if case .join = change {
                    for member in started.members where member.state == .joining {
                        if let now = report.topology.member(member.id), now.state != .leaving {
                            continue
                        }
                        throw CommandError("the join of \(member.name) was aborted", .negative)
                    }
                }
                return !waits || report.topology.plan == nil
            }
        }
    }
}
