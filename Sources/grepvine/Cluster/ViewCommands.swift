import GrepvineClient
import GrepvineDistCore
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
                ? MemberListing.json(members) + "\n" : MemberListing.table(members, color: color))
        return .success
    }

    static let explain = Command(
        "explain", arguments: "KEY", arity: 1...1,
        summary: "Show the slot, partition, owners and routing of a key."
    ) { invocation in
        let explanation = try await invocation.cluster.use {
            try await $0.explain(invocation.key)
        }
        invocation.console.output.write(
            invocation.values.toggle("json")
                ? ExplanationListing.json(explanation) : ExplanationListing.text(explanation))
        return .success
    }
}

/// Formats the member list as a table or JSON.
enum MemberListing {
    private static let columns = [
        "name", "state", "address", "resp", "http", "zone", "partitions", "recovering",
        "incarnation", "suspected by", "rtt", "clock", "id",
    ]

    static func table(_ members: [MemberStatus], color: Bool = false) -> String {
        let rows = members.map { member in
            [
                member.name, member.liveness.rawValue, "\(member.address)",
                port(member.respPort), port(member.httpPort),
                member.zone.isEmpty ? "-" : member.zone, "\(member.partitions)",
                "\(member.recovering)", "\(member.incarnation)", "\(member.accusers)",
                member.roundTrip.map(milliseconds) ?? "-",
                member.clockText ?? "-", member.id.short,
            ]
        }
        let text = TextTable.text([columns] + rows, leftAligned: 3)
        guard color else { return text }
        let lines = text.split(separator: "\n")
        return zip(lines, [nil] + members.map(\.liveness)).map { line, liveness in
            liveness.map { "\u{1b}[\(paint($0))m\(line)\u{1b}[0m\n" } ?? "\(line)\n"
        }.joined()
    }

    static func json(_ members: [MemberStatus]) -> String {
        JSONWriter.text { json in json.objects(of: members) { write($1, to: &$0) } }
    }

    fileprivate static func write(_ member: MemberStatus, to json: inout JSONWriter) {
        json.member("name", member.name)
        json.member("id", "\(member.id)")
        json.member("state", member.liveness.rawValue)
        json.member("address", "\(member.address)")
        json.member("respPort", member.respPort)
        json.member("httpPort", member.httpPort)
        json.member("zone", member.zone)
        json.member("incarnation", member.incarnation)
        json.member("bootEpoch", member.bootEpoch)
        json.member("partitions", member.partitions)
        json.member("recovering", member.recovering)
        json.member("suspectedBy", member.accusers)
        json.member("roundTripMicros", micros(member.roundTrip))
        json.member("callMicros", micros(member.callTime))
        json.member("avoided", member.isAvoided)
        json.member("clockOffsetMillis", member.clockOffset?.wholeMilliseconds)
        json.array("protocols") { json in
            json.value(Int(member.protocols.lowerBound))
            json.value(Int(member.protocols.upperBound))
        }
    }

    private static func micros(_ time: Duration?) -> Int64? {
        time.map { $0.wholeNanoseconds / 1000 }
    }

    /// Formats a duration in milliseconds with two decimals: `0.35ms`.
    private static func milliseconds(_ time: Duration) -> String {
        let hundredths = time.wholeNanoseconds / 10_000
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)ms"
    }

    private static func port(_ number: UInt16) -> String { number == 0 ? "-" : "\(number)" }

    private static func paint(_ liveness: MemberStatus.Liveness) -> Int {
        switch liveness {
        case .alive: 32
        case .suspect: 33
        case .dead: 31
        case .left: 2
        }
    }
}

/// Formats the output of `grepvine explain` as text or JSON.
enum ExplanationListing {
    static func text(_ explanation: Explanation) -> String {
        let rows = [
            ["key", "\(explanation.key)"], ["slot", "\(explanation.slot.number)"],
            ["partition", "\(explanation.partition.number)"],
            ["epoch", "\(explanation.epoch)"], ["route", explanation.route],
        ]
        return TextTable.text(rows, leftAligned: 2) + "owners, preferred first:\n"
            + MemberListing.table(explanation.owners)
    }

    static func json(_ explanation: Explanation) -> String {
        JSONWriter.line { json in
            json.member("key", data: explanation.key.bytes)
            json.member("slot", explanation.slot.number)
            json.member("partition", explanation.partition.number)
            json.member("epoch", explanation.epoch)
            json.member("route", explanation.route)
            json.objects("owners", of: explanation.owners) { MemberListing.write($1, to: &$0) }
        }
    }
}

extension MemberStatus {
    /// `ok` if the member's clock offset is within the tolerated skew (V3), otherwise the signed
    /// offset, such as `+3600.0s`.
    var clockText: String? {
        guard let clockOffset else { return nil }
        let tenths = clockOffset.wholeMilliseconds / 100
        guard tenths.magnitude > 5 else { return "ok" }
        return (tenths < 0 ? "-" : "+") + "\(tenths.magnitude / 10).\(tenths.magnitude % 10)s"
    }
}
