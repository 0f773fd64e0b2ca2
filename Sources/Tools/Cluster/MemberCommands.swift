import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The commands that show cluster membership and key placement.
extension Command {
    package static let members = Command(
        "members", summary: "List the cluster's members, as seen by one node.",
        details: [
            "The state column is the queried node's view. The partitions column counts"
                + " the partitions that a member owns; recovering partitions accept writes but"
                + " do not serve reads yet."
        ]
    ) { invocation in
        let console = invocation.console
        let members = try await invocation.cluster.use { try await $0.memberStatuses() }
        let color = console.usesColor(invocation.values[.color])
        if invocation.values[.json] {
            console.output.write(JSONWriter.line(encoding: members))
        } else {
            let table = MemberFormatter.table(members, invocation.layout, color: color)
            console.output.write(formatted: table.utf8)
        }
        return .success
    }

    package static let explain = Command(
        "explain", arguments: "KEY",
        summary: "Show the slot, partition, owners and routing of a key."
    ) { invocation in
        let placement = try await invocation.cluster.use {
            try await $0.explain(invocation.key)
        }
        invocation.print(
            KeyPlacementFormatter.text(
                placement, invocation.layout, inline: invocation.console.output.inline),
            json: JSONWriter.line(encoding: placement))
        return .success
    }
}

enum MemberFormatter {
    private static let columns = [
        "name", "state", "address", "resp", "http", "zone", "id", "partitions", "recovering",
        "incarnation", "suspected by", "rtt", "clock",
    ]

    static func table(
        _ members: [MemberStatus], _ layout: TextLayout = .standard, color: Bool = false
    ) -> String {
        let rows = members.map { member in
            [
                member.name, member.liveness.rawValue, "\(member.address)",
                port(member.respPort), port(member.httpPort),
                member.zone.isEmpty ? "-" : member.zone, member.id.short,
                "\(member.ownedPartitions)",
                "\(member.recoveringPartitions)", "\(member.incarnation)", "\(member.accusers)",
                member.roundTripTime.map(milliseconds) ?? "-",
                member.clockText ?? "-",
            ].map(TerminalText.line)
        }
        return layout.table(columns, rows, leftAligned: 3, split: 7) { row, text in
            guard color else { return text }
            return "\u{1b}[\(colorCode(members[row].liveness))m\(text.dropLast())\u{1b}[0m\n"
        }
    }

    /// Formats a duration in milliseconds with two decimals: `0.35ms`.
    private static func milliseconds(_ time: Duration) -> String {
        (time.wholeNanoseconds / 10_000).fixedPoint(decimals: 2) + "ms"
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

enum KeyPlacementFormatter {
    static func text(
        _ placement: KeyPlacement, _ layout: TextLayout = .standard,
        inline: (String) -> String = { $0 }
    ) -> String {
        // The key is one word, so that its spaces are kept.
        let fields = [
            ("key", [inline("\(placement.key)")]), ("slot", ["\(placement.slot.number)"]),
            ("partition", ["\(placement.partition.number)"]), ("epoch", ["\(placement.epoch)"]),
            ("route", placement.route.split(separator: " ").map(String.init)),
        ]
        let indent = "partition  ".count
        let lines = fields.map { name, words in
            layout.lines(of: words, prefix: TextLayout.padded(name, indent), indent: indent)
        }
        return lines.joined() + "owners, preferred first:\n"
            + MemberFormatter.table(placement.owners, layout)
    }
}
