extension Topology {
    /// Hashes all fields of a topology in a fixed order, with the same result on every node.
    /// Variable-length fields are length-prefixed, so distinct topologies have distinct encodings.
    func computeDigest() -> UInt64 {
        var writer = ByteWriter(capacity: 256 + members.count * 128 + owners.indexes.count * 2)
        writer.write(text: cluster)
        writer.write(clusterID)
        writer.write(epoch)
        writer.write(UInt64(replicas))
        writer.write(UInt64(members.count))
        for member in members { writer.write(member) }
        for owner in owners.indexes { writer.write(owner) }
        for length in owners.lengths { writer.write(length) }
        for member in members { writer.write(text: member.process) }
        writer.write(settings)
        writer.write(rebalance)
        return unsafe FastHash.hash(writer.bytes.span.bytes, seed: 0xc0ac_29b7_c97c_50dd)
    }
}

extension ByteWriter {
    fileprivate mutating func write(text: String) {
        write(UInt64(text.utf8.count))
        write(raw: Array(text.utf8))
    }

    fileprivate mutating func write(_ settings: ClusterSettings) {
        write(settings.version)
        write(UInt64(settings.values.count))
        let maps = [settings.values, settings.accounts, settings.rules]
        for (name, value) in maps.flatMap({ $0.sorted(by: <) }) {
            write(text: name)
            write(text: value)
        }
    }

    fileprivate mutating func write(_ state: RebalanceState) {
        write(UInt64(state.moves.count))
        for (partition, move) in state.moves.sorted(by: { $0.key < $1.key }) {
            write(partition.number)
            for end in [move.source, move.destination] { write(end ?? NodeID(high: 0, low: 0)) }
        }
        write(UInt64(state.changedAt.count))
        for epoch in state.changedAt { write(epoch) }
        guard let plan = state.plan else { return }
        write(UInt64(state.staleOwners.count))
        for (partition, count) in state.staleOwners.sorted(by: { $0.key < $1.key }) {
            write(partition.number)
            write(UInt64(count))
        }
        write(UInt64(plan.originCopies))
        for table in [plan.target, plan.origin] {
            for number in table.lengths + table.indexes { write(number) }
        }
        for weight in plan.originWeights { write(weight) }
        for count in [plan.originReplicas, plan.moveCount, plan.isRollback ? 1 : 0] {
            write(UInt64(count))
        }
        write(plan.epoch)
    }

    fileprivate mutating func write(_ member: Member) {
        write(member.id)
        write(text: member.name)
        write(text: member.address.host)
        write(member.address.port)
        write(member.respPort)
        write(member.httpPort)
        write(member.bootEpoch)
        write(text: member.zone)
        write(text: member.host)
        write(member.weight)
        write(member.state.rawValue)
    }
}
