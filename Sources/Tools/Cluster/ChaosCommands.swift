import Grepvine
import GrepvineDistCore
import GrepvineJSON

/// The fault injection commands. Each goes to one node, which applies the faults to its own
/// internode traffic, and prints the faults then active.
extension Command {
    private static let scopeHelp =
        "Faults apply only at the node given by --server, to its gossip and data traffic"
        + " with other nodes. Client traffic is never affected. The node must have been"
        + " started with --enable-chaos."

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
