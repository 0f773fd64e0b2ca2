import GrepvineDistCore

extension MsgpackWriter {
    mutating func write(_ state: RebalanceState) {
        writeArray(count: state.resets.isEmpty ? 4 : 5)
        writeArray(count: state.moves.count)
        for (partition, move) in state.moves.sorted(by: { $0.key < $1.key }) {
            writeArray(count: 3)
            write(UInt64(partition.number))
            write(move.source)
            write(move.destination)
        }
        writeArray(count: state.changedAt.count)
        for epoch in state.changedAt { write(epoch) }
        if let plan = state.plan { write(plan) } else { writeNil() }
        writeArray(count: state.staleOwners.count)
        for (partition, count) in state.staleOwners.sorted(by: { $0.key < $1.key }) {
            writeArray(count: 2)
            write(UInt64(partition.number))
            write(count: count)
        }
        guard !state.resets.isEmpty else { return }
        writeArray(count: state.resets.count)
        for (partition, limit) in state.resets.sorted(by: { $0.key < $1.key }) {
            writeArray(count: 2)
            write(UInt64(partition.number))
            write(limit.rawValue)
        }
    }

    private mutating func write(_ plan: RebalancePlan) {
        writeArray(count: 10)
        for table in [plan.target, plan.origin] {
            write(binary: PackedUInt16.encode(table.indexes))
            write(binary: PackedUInt16.encode(table.lengths))
        }
        write(count: plan.originReplicas)
        write(binary: PackedUInt16.encode(plan.originWeights))
        write(count: plan.originCopies)
        write(count: plan.moveCount)
        write(plan.epoch)
        write(plan.isRollback)
    }

    mutating func write(_ settings: ClusterSettings) {
        let maps =
            [settings.values, settings.accounts] + (settings.rules.isEmpty ? [] : [settings.rules])
        writeArray(count: 1 + maps.count)
        write(settings.version)
        for map in maps {
            writeArray(count: map.count)
            for (name, value) in map.sorted(by: <) {
                writeArray(count: 2)
                write(name)
                write(value)
            }
        }
    }
}

extension MsgpackReader {
    mutating func readRebalanceState() throws(MsgpackError) -> RebalanceState {
        let count = try readArrayCount()
        guard count == 4 || count == 5 else { throw .invalid("a rebalance state") }
        var state = RebalanceState()
        for _ in 0..<(try readArrayCount()) {
            try enterArray(exactly: 3)
            let partition = try readPartitionNumber()
            state.moves[partition] = PartitionMove(
                source: try readOptionalNodeID(), destination: try readOptionalNodeID())
        }
        state.changedAt = try readList { (reader) throws(MsgpackError) in try reader.readUInt() }
        if try !readNilIfPresent() { state.plan = try readRebalancePlan() }
        for _ in 0..<(try readArrayCount()) {
            try enterArray(exactly: 2)
            let partition = try readPartitionNumber()
            state.staleOwners[partition] = try readCount()
        }
        for _ in 0..<(count == 5 ? try readArrayCount() : 0) {
            try enterArray(exactly: 2)
            let (partition, limit) = (try readPartitionNumber(), try readUInt())
            guard limit <= Int64.max else { throw .invalid("a 63-bit timestamp") }
            state.resets[partition] = HybridTimestamp(rawValue: limit)
        }
        return state
    }

    private mutating func readPartitionNumber() throws(MsgpackError) -> Partition {
        let number = try readUInt16()
        guard number < Partition.count else { throw .invalid("a partition number") }
        return Partition(number: number)
    }

    private mutating func readRebalancePlan() throws(MsgpackError) -> RebalancePlan {
        try enterArray(exactly: 10)
        return RebalancePlan(
            target: try readOwnerTable(), origin: try readOwnerTable(),
            originReplicas: try readCount(), originWeights: try readPackedNumbers(),
            originCopies: try readCount(), moveCount: try readCount(), epoch: try readUInt(),
            isRollback: try readBool())
    }

    private mutating func readOwnerTable() throws(MsgpackError) -> OwnerTable {
        let table = OwnerTable(indexes: try readPackedNumbers(), lengths: try readPackedNumbers())
        guard let table else { throw .invalid("an owner table") }
        return table
    }

    mutating func readClusterSettings() throws(MsgpackError) -> ClusterSettings {
        let count = try readArrayCount()
        guard count == 3 || count == 4 else { throw .invalid("cluster settings") }
        var settings = ClusterSettings()
        settings.version = try readUInt()
        (settings.values, settings.accounts) = (try readStringPairs(), try readStringPairs())
        if count == 4 { settings.rules = try readStringPairs() }
        return settings
    }

    private mutating func readStringPairs() throws(MsgpackError) -> [String: String] {
        var map: [String: String] = [:]
        for _ in 0..<(try readArrayCount()) {
            try enterArray(exactly: 2)
            let name = try readString()
            map[name] = try readString()
        }
        return map
    }
}
