import GrepvineClient
import GrepvineDistCore
import GrepvineFrontends
import GrepvineTransport

/// The commands that show cluster membership and key placement.
extension Command {
    static let members = Command(
        "members", summary: "List the cluster's members, as seen by one node.",
        details: [
            "The state column is the queried node's view. The partitions column counts"
                + " the partitions that a member owns; recovering partitions accept writes but"
                + " do not serve reads yet."
        ]
    ) { invocation in
        let console = invocation.console
        let members = try await invocation.cluster.use { try await $0.members() }
        let color = console.usesColor(invocation.values.text("color"))
        console.output.write(
            invocation.values.toggle("json")
                ? MemberFormatter.json(members) + "\n"
                : MemberFormatter.table(members, color: color))
        return .success
    }

    static let explain = Command(
        "explain", arguments: "KEY", arity: 1...1,
        summary: "Show the slot, partition, owners and routing of a key."
    ) { invocation in
        let placement = try await invocation.cluster.use {
            try await $0.explain(invocation.key)
        }
        invocation.console.output.write(
            invocation.values.toggle("json")
                ? placement.json : KeyPlacementFormatter.text(placement))
        return .success
    }
}

/// Formats the member list as a table or JSON.
enum MemberFormatter {
    private static let columns = [
        "name", "state", "address", "resp", "http", "zone", "partitions", "recovering",
        "incarnation", "suspected by", "rtt", "clock", "id",
    ]

    static func table(_ members: [MemberStatus], color: Bool = false) -> String {
        let rows = members.map { member in
            [
                member.name, member.liveness.rawValue, "\(member.address)",
                port(member.respPort), port(member.httpPort),
                member.zone.isEmpty ? "-" : member.zone, "\(member.ownedPartitions)",
                "\(member.recoveringPartitions)", "\(member.incarnation)", "\(member.accusers)",
                member.roundTripTime.map(milliseconds) ?? "-",
                member.clockText ?? "-", member.id.short,
            ]
        }
        let text = TextTable.text([columns] + rows, leftAligned: 3)
        guard color else { return text }
        let lines = text.split(separator: "\n")
        return zip(lines, [nil] + members.map(\.liveness)).map { line, liveness in
            liveness.map { "\u{1b}[\(colorCode($0))m\(line)\u{1b}[0m\n" } ?? "\(line)\n"
        }.joined()
    }

    static func json(_ members: [MemberStatus]) -> String {
        JSONWriter.text { json in json.objects(of: members) { $1.write(to: &$0) } }
    }

    /// Formats a duration in milliseconds with two decimals: `0.35ms`.
    private static func milliseconds(_ time: Duration) -> String {
        let hundredths = time.wholeNanoseconds / 10_000
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)ms"
    }

    private static func port(_ number: UInt16) -> String { number == 0 ? "-" : "\(number)" }

    private static func colorCode(_ liveness: MemberStatus.Liveness) -> Int {
        switch liveness {
        case .alive: 32
        case .suspect: 33
        case .dead: 31
        case .left: 2
        }
    }
}

/// Formats the output of `grepvine explain` as text.
enum KeyPlacementFormatter {
    static func text(_ placement: KeyPlacement) -> String {
        let rows = [
            ["key", "\(placement.key)"], ["slot", "\(placement.slot.number)"],
            ["partition", "\(placement.partition.number)"],
            ["epoch", "\(placement.epoch)"], ["route", placement.route],
        ]
        return TextTable.text(rows, leftAligned: 2) + "owners, preferred first:\n"
            + MemberFormatter.table(placement.owners)
    }
}
