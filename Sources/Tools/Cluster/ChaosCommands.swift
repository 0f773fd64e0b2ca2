import Grepvine
import GrepvineDistCore
import GrepvineJSON

/// The fault injection commands. Each goes to one node, which applies the faults to its own
/// internode traffic, and prints the faults then active.
extension Command {
    /// The paragraphs of `grepvine help chaos`.
    package static let chaosOverview: [String] = [
        "These commands drop, delay or duplicate messages between nodes, so that you can"
            + " test a cluster under network faults. Only a node that was started with"
            + " --enable-chaos accepts them. Do not enable that in production: any client that can"
            + " reach the port, or any administrator if logins are required, can then isolate the"
            + " node.",
        "Each command affects only the node given by --server. --peer selects one peer or"
            + " all, and --direction is in, out or both, as seen from that node. A new fault"
            + " replaces the previous one for the same peer and direction, and a fault for one"
            + " peer overrides a fault for all peers. --for removes the fault after the given"
            + " time.",
        "Faults apply to each gossip packet (UDP) and each frame (TCP) independently;"
            + " handshakes are exempt. A frame is dropped entirely, so its request gets no reply."
            + " Delayed frames keep their order, and delayed packets may not. A node delays at"
            + " most 16 MiB of messages at a time, and drops the rest.",
        "A partition drops all messages in its direction. Existing connections stay open,"
            + " but no new ones are made while either direction is blocked.",
        "Client traffic is never affected, so these commands always reach the node. A"
            + " benchmark under --delay therefore favours a Swift client that coordinates its own"
            + " requests.",
        "The node logs the warning chaos-enabled at startup, and chaos-set, chaos-healed or"
            + " chaos-ended for every change.",
    ]

    private static let scopeHelp =
        "Faults apply only at the node given by --server, to its gossip and data traffic"
        + " with other nodes. Client traffic is never affected. The node must have been"
        + " started with --enable-chaos. See also `grepvine help chaos`."

    package static let chaosSet = Command(
        "chaos set", summary: "Drop, delay or duplicate messages between nodes.",
        details: [
            "The new rule replaces any earlier one for the same peer and direction. A"
                + " rule for one peer takes precedence over a rule for all peers.",
            scopeHelp,
        ]
    ) { invocation in
        let values = invocation.values
        var faults = LinkFaults()
        faults.drop = values[.drop]
        faults.duplicate = values[.duplicate]
        faults.delay = values[.delay]
        faults.jitter = values[.jitter]
        try require(faults != .none, "no fault given; use --drop, --delay, --jitter or --duplicate")
        return try await invocation.set(faults)
    }

    package static let chaosPartition = Command(
        "chaos partition", summary: "Simulate a network partition, in one direction or both.",
        details: [
            "All messages are silently dropped and no connections are established. The"
                + " peer is not notified; running the command on one of two nodes is enough to"
                + " block both directions.",
            scopeHelp,
        ]
    ) { invocation in
        var faults = LinkFaults()
        faults.isCut = true
        return try await invocation.set(faults)
    }

    package static let chaosShow = Command(
        "chaos show", summary: "Show the active faults and how many messages they affected.",
        details: [scopeHelp]
    ) { invocation in
        try await invocation.send(.show)
    }

    package static let chaosHeal = Command(
        "chaos heal", summary: "Remove all injected faults, or those for one peer.",
        details: [
            "Messages that are already delayed are still delivered on schedule. Without"
                + " --peer, all rules are removed; with it, rules for all peers remain.",
            scopeHelp,
        ]
    ) { invocation in
        try await invocation.send(.heal(peer: invocation.peer))
    }
}

extension Invocation {
    /// The peer named by `--peer`; nil for all peers.
    fileprivate var peer: String? {
        let name = values[.peer]
        return name == "all" ? nil : name
    }

    fileprivate func set(_ faults: LinkFaults) async throws -> ExitCode {
        try await send(
            .set(faults, peer: peer, values[.direction], duration: values[.faultDuration]))
    }

    fileprivate func send(_ request: ChaosRequest) async throws -> ExitCode {
        let report = try await cluster.proxied.use { try await $0.chaos(request) }
        print(ChaosFormatter.table(report), json: JSONWriter.line(encoding: report))
        return .success
    }
}

enum ChaosFormatter {
    static func table(_ report: ChaosReport) -> String {
        let counts = report.counts
        let totals =
            "dropped \(counts.dropped), delayed \(counts.delayed), duplicated"
            + " \(counts.duplicated), overflowed \(counts.overflowed), queued"
            + " \(counts.heldBytes.counted("byte"))\n"
        guard !report.rules.isEmpty else { return "no faults\n" + totals }
        let columns = ["peer", "direction", "drop", "duplicate", "delay", "jitter", "remaining"]
        return TextTable.text([columns] + report.rules.map(row), leftAligned: 2) + totals
    }

    private static func row(_ rule: ChaosRule) -> [String] {
        let faults = rule.faults
        return [
            rule.peer ?? "all", "\(rule.directions)", faults.isCut ? "blocked" : "\(faults.drop)",
            "\(faults.duplicate)", time(faults.delay), time(faults.jitter),
            rule.remaining.map { "\($0.wholeMilliseconds / 1000)s" } ?? "-",
        ]
    }

    private static func time(_ duration: Duration) -> String {
        let microseconds = duration.wholeNanoseconds / 1000
        return microseconds % 1000 == 0 ? "\(microseconds / 1000)ms" : "\(microseconds)us"
    }
}
