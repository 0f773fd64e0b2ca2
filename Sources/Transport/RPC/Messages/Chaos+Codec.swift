package import GrepvineDistCore

/// Encodes fault injection messages. A request is nil for `show`, a one-element array for `heal`
/// and a four-element array for `set`.
extension MsgpackWriter {
    package mutating func write(_ request: ChaosRequest) {
        switch request {
        case .show: writeNil()
        case .heal(let peer):
            writeArray(count: 1)
            write(optional: peer)
        case .set(let faults, let peer, let directions, let duration):
            writeArray(count: 4)
            write(faults)
            write(optional: peer)
            write(UInt64(directions.rawValue))
            write(milliseconds: duration)
        }
    }

    package mutating func write(_ report: ChaosReport) {
        writeArray(count: 6)
        writeArray(count: report.rules.count)
        for rule in report.rules {
            writeArray(count: 4)
            write(rule.faults)
            write(optional: rule.peer)
            write(UInt64(rule.directions.rawValue))
            write(milliseconds: rule.remaining)
        }
        let counts = report.counts
        for count in [counts.dropped, counts.delayed, counts.duplicated, counts.overflowed] {
            write(count)
        }
        write(count: counts.heldBytes)
    }

    private mutating func write(_ faults: LinkFaults) {
        writeArray(count: 5)
        write(UInt64(faults.drop.millionths))
        write(UInt64(faults.duplicate.millionths))
        write(faults.delay.wholeNanoseconds)
        write(faults.jitter.wholeNanoseconds)
        write(faults.isCut)
    }

    private mutating func write(optional text: String?) {
        if let text { write(text) } else { writeNil() }
    }

    private mutating func write(milliseconds time: Duration?) {
        if let time { write(time.wholeMilliseconds) } else { writeNil() }
    }
}

extension MsgpackReader {
    package mutating func readChaosRequest() throws(MsgpackError) -> ChaosRequest {
        if try readNilIfPresent() { return .show }
        switch try readArrayCount() {
        case 1: return .heal(peer: try readOptionalString())
        case 4:
            let faults = try readFaults()
            let peer = try readOptionalString()
            let directions = try readDirections()
            return .set(faults, peer: peer, directions, duration: try readOptionalDuration())
        default: throw .invalid("a fault injection request")
        }
    }

    package mutating func readChaosReport() throws(MsgpackError) -> ChaosReport {
        try enterArray(6)
        var report = ChaosReport()
        report.rules = try readList { (reader) throws(MsgpackError) in
            try reader.readChaosRule()
        }
        report.counts.dropped = try readUInt()
        report.counts.delayed = try readUInt()
        report.counts.duplicated = try readUInt()
        report.counts.overflowed = try readUInt()
        report.counts.heldBytes = try readCount()
        return report
    }

    private mutating func readChaosRule() throws(MsgpackError) -> ChaosRule {
        try enterArray(4)
        let faults = try readFaults()
        let peer = try readOptionalString()
        let directions = try readDirections()
        return ChaosRule(
            peer: peer, directions: directions, faults: faults,
            remaining: try readOptionalDuration())
    }

    private mutating func readFaults() throws(MsgpackError) -> LinkFaults {
        try enterArray(5)
        var faults = LinkFaults()
        faults.drop = try readProbability()
        faults.duplicate = try readProbability()
        faults.delay = try readDelay()
        faults.jitter = try readDelay()
        faults.isCut = try readBool()
        return faults
    }

    private mutating func readProbability() throws(MsgpackError) -> Probability {
        guard let millionths = UInt32(exactly: try readUInt()),
            let probability = Probability(millionths: millionths)
        else { throw .invalid("a probability between 0 and 1") }
        return probability
    }

    private mutating func readDelay() throws(MsgpackError) -> Duration {
        let delay = Duration.nanoseconds(try readInt())
        guard (.zero...LinkFaults.maxDelay).contains(delay) else {
            throw .invalid("a delay within the allowed range")
        }
        return delay
    }

    private mutating func readDirections() throws(MsgpackError) -> ChaosDirections {
        let directions = ChaosDirections(rawValue: try readUInt8())
        guard !directions.isEmpty, ChaosDirections.both.isSuperset(of: directions) else {
            throw .invalid("a traffic direction")
        }
        return directions
    }

    private mutating func readOptionalDuration() throws(MsgpackError) -> Duration? {
        if try readNilIfPresent() { return nil }
        let time = Duration.milliseconds(try readInt())
        guard (.zero...ChaosRequest.maxDuration).contains(time) else {
            throw .invalid("a duration within the allowed range")
        }
        return time
    }

    private mutating func readOptionalString() throws(MsgpackError) -> String? {
        try readNilIfPresent() ? nil : try readString()
    }
}
