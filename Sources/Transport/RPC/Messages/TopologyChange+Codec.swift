import GrepvineDistCore

/// The wire code of each `TopologyChange` case.
private enum ChangeCode: UInt8 {
    case join = 1
    case leave = 2
    case remove = 3
    case abort = 4
    case set = 5
    case rule = 6
}

extension MsgpackWriter {
    /// Writes a change as an array of its code, its strings and its `force` flag.
    mutating func write(_ change: TopologyChange) {
        let fields: (code: ChangeCode, strings: [String], force: Bool) =
            switch change {
            case .join: (.join, [], false)
            case .leave(let names): (.leave, names, false)
            case .remove(let names, let force): (.remove, names, force)
            case .abort: (.abort, [], false)
            case .set(let name, let value): (.set, [name, value], false)
            case .rule(let prefix, let rule):
                (.rule, [prefix.hexadecimal] + (rule.map { [$0.encoded] } ?? []), false)
            }
        writeArray(count: 3)
        write(UInt64(fields.code.rawValue))
        write(strings: fields.strings)
        write(fields.force)
    }

    mutating func write(_ report: TopologyReport) {
        writeArray(count: 5)
        write(report.topology)
        writeArray(count: report.members.count)
        for member in report.members {
            writeArray(count: 4)
            write(member.name)
            write(member.condition.rawValue)
            write(optional: member.dataBytes)
            write(count: member.receivedBytes)
        }
        writeArray(count: report.waiting.count)
        for node in report.waiting {
            writeArray(count: 4)
            write(node.name)
            write(node.address)
            write(node.admission.rawValue)
            write(node.reason)
        }
        write(strings: report.obstacles)
        write(count: report.partitionBytes)
    }

    mutating func write(strings: [String]) {
        writeArray(count: strings.count)
        for string in strings { write(string) }
    }
}

extension MsgpackReader {
    mutating func readTopologyChange() throws(MsgpackError) -> TopologyChange {
        try enterArray(3)
        let code = ChangeCode(rawValue: try readUInt8())
        let (strings, force) = (try readStrings(), try readBool())
        switch (code, strings.count, force) {
        case (.join, 0, false): return .join
        case (.leave, _, false): return .leave(strings)
        case (.remove, _, _): return .remove(strings, force: force)
        case (.abort, 0, false): return .abort
        case (.set, 2, false): return .set(name: strings[0], value: strings[1])
        case (.rule, 1...2, false):
            let rule = strings.dropFirst().first.flatMap(PrefixRule.init(encoded:))
            guard let prefix = [UInt8](hexadecimal: strings[0]), rule != nil || strings.count == 1
            else { throw .invalid("a prefix rule") }
            return .rule(prefix: prefix, rule)
        default: throw .invalid("a topology change")
        }
    }

    mutating func readTopologyReport() throws(MsgpackError) -> TopologyReport {
        try enterArray(5)
        let topology = try readTopology()
        let members = try readList { (reader) throws(MsgpackError) in
            try reader.readReportedMember()
        }
        guard members.count == topology.members.count else {
            throw .invalid("one state for each member")
        }
        var report = TopologyReport(topology: topology, members: members)
        report.waiting = try readList { (reader) throws(MsgpackError) in
            try reader.readWaitingNode()
        }
        report.obstacles = try readStrings()
        report.partitionBytes = try readCount()
        return report
    }

    private mutating func readReportedMember() throws(MsgpackError) -> TopologyReport.MemberState {
        try enterArray(4)
        let name = try readString()
        guard let condition = TopologyReport.Condition(rawValue: try readString()) else {
            throw .invalid("a member's condition")
        }
        return TopologyReport.MemberState(
            name: name, condition: condition, dataBytes: try readOptionalCount(),
            receivedBytes: try readCount())
    }

    private mutating func readWaitingNode() throws(MsgpackError) -> TopologyReport.WaitingNode {
        try enterArray(4)
        let (name, address) = (try readString(), try readAddress())
        guard let admission = TopologyReport.WaitingNode.Admission(rawValue: try readString())
        else { throw .invalid("a kind of admission") }
        return TopologyReport.WaitingNode(
            name: name, address: address, admission: admission, reason: try readString())
    }

    mutating func readStrings() throws(MsgpackError) -> [String] {
        try readList { (reader) throws(MsgpackError) in try reader.readString() }
    }
}
