package import GrepvineDistCore

extension RebalanceState: WireMessage {}
extension ClusterSettings: WireMessage {}

extension Topology: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 11)
        writer.write(cluster)
        writer.write(clusterID)
        writer.write(epoch)
        writer.write(count: replicas)
        writer.writeArray(count: members.count)
        for member in members { writer.write(member) }
        writer.write(binary: PackedUInt16.encode(owners.indexes))
        writer.write(binary: PackedUInt16.encode(owners.lengths))
        writer.writeArray(count: members.count)
        for member in members { writer.write(member.process) }
        // Every move sends a topology, and at eight bytes each, these epochs would be half of it.
        var rebalance = rebalance
        let changedAt = exchange(&rebalance.changedAt, with: [])
        rebalance.write(to: &writer)
        settings.write(to: &writer)
        writer.writeArray(count: changedAt.count)
        for epoch in changedAt { writer.write(epoch) }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Topology {
        try reader.enterArray(exactly: 11)
        let cluster = try reader.readString()
        let clusterID = try reader.readNodeID()
        let epoch = try reader.readUInt()
        let replicas = try reader.readCount()
        var members = try reader.readList { (reader) throws(MsgpackError) in try reader.readMember()
        }
        let indexes = try reader.readPackedNumbers()
        let owners = OwnerTable(indexes: indexes, lengths: try reader.readPackedNumbers())
        try reader.enterArray(exactly: members.count)
        for index in members.indices { members[index].process = try reader.readString() }
        var rebalance = try RebalanceState.read(from: &reader)
        let settings = try ClusterSettings.read(from: &reader)
        rebalance.changedAt = try reader.readList { (reader) throws(MsgpackError) in
            try reader.readUInt()
        }
        // Each of these is incremented later.
        let counters: [UInt64] = [epoch, settings.version] + members.map(\.bootEpoch)
        guard counters.allSatisfy({ $0 <= Int64.max }) else { throw .invalid("63-bit epochs") }
        let topology = owners.flatMap {
            Topology(
                cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
                members: members, owners: $0, rebalance: rebalance, settings: settings)
        }
        guard let topology else { throw .invalid("a consistent topology") }
        return topology
    }
}

extension MsgpackWriter {
    package mutating func write(_ member: Member) {
        writeArray(count: 10)
        write(member.id)
        write(member.name)
        write(member.address)
        write(UInt64(member.respPort))
        write(UInt64(member.httpPort))
        write(member.bootEpoch)
        write(member.zone)
        write(member.host)
        write(UInt64(member.weight))
        write(UInt64(member.state.rawValue))
    }
}

extension MsgpackReader {
    package mutating func readMember() throws(MsgpackError) -> Member {
        try enterArray(exactly: 10)
        return Member(
            id: try readNodeID(), name: try readString(), address: try readAddress(),
            respPort: try readUInt16(), httpPort: try readUInt16(), bootEpoch: try readUInt(),
            zone: try readString(), host: try readString(), weight: try readUInt16(),
            state: try readCase("a member state"))
    }
}
