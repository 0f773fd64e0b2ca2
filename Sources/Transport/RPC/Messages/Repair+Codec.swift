package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ request: RepairRequest) {
        writeArray(count: 2)
        if let partition = request.partition {
            write(UInt64(partition.number))
        } else {
            writeNil()
        }
        write(request.startsRepair)
    }

    package mutating func write(_ report: RepairReport) {
        writeArray(count: 15)
        for count in [
            report.partitions, report.unreachable, report.dirty, report.differing,
            report.recovering, report.running, report.hints,
        ] {
            write(UInt64(count))
        }
        write(age: report.maxTimeSinceInSync)
        write(age: report.maxTimeSinceReplicated)
        for count in [
            report.rounds, report.exchanges, report.differences, report.applied,
            report.sentBytes, report.receivedBytes,
        ] {
            write(count)
        }
    }

    private mutating func write(age: Duration?) {
        if let age { write(age.wholeMilliseconds) } else { writeNil() }
    }
}

extension MsgpackReader {
    package mutating func readRepairRequest() throws(MsgpackError) -> RepairRequest {
        try enterArray(2)
        var request = RepairRequest()
        if try !readNilIfPresent() {
            guard let number = UInt16(exactly: try readUInt()), number < Partition.count else {
                throw .invalid("a partition number")
            }
            request.partition = Partition(number: number)
        }
        request.startsRepair = try readBool()
        return request
    }

    package mutating func readRepairReport() throws(MsgpackError) -> RepairReport {
        try enterArray(15)
        var report = RepairReport()
        report.partitions = try readUInt32Count()
        report.unreachable = try readUInt32Count()
        report.dirty = try readUInt32Count()
        report.differing = try readUInt32Count()
        report.recovering = try readUInt32Count()
        report.running = try readUInt32Count()
        report.hints = try readUInt32Count()
        report.maxTimeSinceInSync = try readAge()
        report.maxTimeSinceReplicated = try readAge()
        report.rounds = try readUInt()
        report.exchanges = try readUInt()
        report.differences = try readUInt()
        report.applied = try readUInt()
        report.sentBytes = try readUInt()
        report.receivedBytes = try readUInt()
        return report
    }

    private mutating func readAge() throws(MsgpackError) -> Duration? {
        if try readNilIfPresent() { return nil }
        let milliseconds = try readInt()
        guard milliseconds >= 0 else { throw .invalid("a non-negative age") }
        return .milliseconds(milliseconds)
    }

    /// Reads a count that must be below 2³².
    private mutating func readUInt32Count() throws(MsgpackError) -> Int {
        guard let count = UInt32(exactly: try readUInt()) else { throw .invalid("a 32-bit count") }
        return Int(count)
    }
}
