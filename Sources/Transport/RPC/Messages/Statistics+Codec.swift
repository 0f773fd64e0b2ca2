package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ statistics: PrefixStatistics) {
        writeArray(count: 4)
        writeArray(count: statistics.types.count)
        for (type, totals) in statistics.types.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            writeArray(count: 4)
            write(UInt64(type.rawValue))
            write(totals.keys)
            write(totals.expiringKeys)
            write(totals.bytes)
        }
        write(count: statistics.missingPartitions)
        write(statistics.reasons)
        write(binary: statistics.ranking.encoded)
    }
}

extension MsgpackReader {
    package mutating func readPrefixStatistics() throws(MsgpackError) -> PrefixStatistics {
        try enterArray(4)
        var statistics = PrefixStatistics()
        var previous = -1
        for _ in 0..<(try readArrayCount()) {
            try enterArray(4)
            let type = try readUInt8()
            guard Int(type) > previous else { throw .invalid("ascending content types") }
            previous = Int(type)
            statistics.types[ContentType(rawValue: type)] = PrefixStatistics.Totals(
                keys: try readUInt(), expiringKeys: try readUInt(), bytes: try readUInt())
        }
        statistics.missingPartitions = try readPartitionCount()
        statistics.reasons = try readReasons()
        var reader = ByteReader(try readBytes())
        guard let ranking = KeyRanking(reading: &reader) else { throw .invalid("a key ranking") }
        statistics.ranking = ranking
        return statistics
    }
}
