package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ status: MemberStatus) {
        writeArray(count: 19)
        write(status.id)
        write(status.name)
        write(status.address)
        write(UInt64(status.respPort))
        write(UInt64(status.httpPort))
        write(status.zone)
        write(status.liveness.rawValue)
        write(status.incarnation)
        write(status.bootEpoch)
        write(count: status.ownedPartitions)
        write(count: status.recoveringPartitions)
        write(count: status.accusers)
        write(optional: status.roundTripTime.map(Self.microseconds))
        write(optional: status.requestLatency.map(Self.microseconds))
        write(status.isAvoided)
        let offset = status.clockOffset?.wholeMilliseconds
        write(optional: offset.map { Int(clamping: $0.magnitude) })
        write(offset ?? 0 < 0)
        write(UInt64(status.protocolVersions.lowerBound))
        write(UInt64(status.protocolVersions.upperBound))
    }

    private static func microseconds(_ time: Duration) -> Int {
        max(0, Int(time.wholeNanoseconds / 1000))
    }

    package mutating func write(_ explanation: KeyPlacement) {
        writeArray(count: 6)
        write(explanation.key)
        write(UInt64(explanation.slot.number))
        write(UInt64(explanation.partition.number))
        write(explanation.epoch)
        writeArray(count: explanation.owners.count)
        for owner in explanation.owners { write(owner) }
        write(explanation.route)
    }

    package mutating func write(_ setting: SettingReport) {
        writeArray(count: 3)
        write(setting.name)
        write(setting.value)
        write(setting.origin)
    }
}

extension MsgpackReader {
    package mutating func readMemberStatus() throws(MsgpackError) -> MemberStatus {
        try enterArray(19)
        var status = MemberStatus(
            id: try readNodeID(), name: try readString(), address: try readAddress(),
            respPort: try readUInt16(), httpPort: try readUInt16(), zone: try readString(),
            liveness: try readLiveness(), incarnation: try readUInt(), bootEpoch: try readUInt(),
            ownedPartitions: try readCount(), recoveringPartitions: try readCount())
        status.accusers = try readCount()
        status.roundTripTime = try readOptionalCount().map { .microseconds($0) }
        status.requestLatency = try readOptionalCount().map { .microseconds($0) }
        status.isAvoided = try readBool()
        let offset = try readOptionalCount()
        let isBehind = try readBool()
        status.clockOffset = offset.map { .milliseconds(isBehind ? -$0 : $0) }
        let (lowest, highest) = (try readUInt16(), try readUInt16())
        guard lowest <= highest else { throw .invalid("a range of protocol versions") }
        status.protocolVersions = lowest...highest
        return status
    }

    package mutating func readExplanation() throws(MsgpackError) -> KeyPlacement {
        try enterArray(6)
        return KeyPlacement(
            key: try readKey(), slot: Slot(number: try readNumber(below: Slot.count)),
            partition: Partition(number: try readNumber(below: Partition.count)),
            epoch: try readUInt(),
            owners: try readList { (reader) throws(MsgpackError) in
                try reader.readMemberStatus()
            },
            route: try readString())
    }

    package mutating func readSettingValue() throws(MsgpackError) -> SettingReport {
        try enterArray(3)
        return SettingReport(
            name: try readString(), value: try readString(), origin: try readString())
    }

    private mutating func readLiveness() throws(MsgpackError) -> MemberStatus.Liveness {
        guard let liveness = MemberStatus.Liveness(rawValue: try readString()) else {
            throw .invalid("alive, suspect, dead or left")
        }
        return liveness
    }

    private mutating func readNumber(below bound: Int) throws(MsgpackError) -> UInt16 {
        let number = try readUInt16()
        guard number < bound else { throw .invalid("a number below \(bound)") }
        return number
    }
}
