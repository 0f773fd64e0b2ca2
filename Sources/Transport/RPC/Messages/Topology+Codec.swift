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
        writer.write(members)
        writer.write(binary: PackedUInt16.encode(owners.indexes))
        writer.write(binary: PackedUInt16.encode(owners.lengths))
        writer.write(members.map(\.process))
        // Every move sends a topology, and at eight bytes each, these epochs would be half of it.
        var rebalance = rebalance
        let changedAt = exchange(&rebalance.changedAt, with: [])
        rebalance.write(to: &writer)
        settings.write(to: &writer)
        writer.write(changedAt)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Topology {
        try reader.enterArray(exactly: 11)
        let cluster = try reader.readString()
        let clusterID = try reader.read(NodeID.self)
        let epoch = try reader.readUInt()
        let replicas = try reader.readCount()
        var members = try reader.read([Member].self)
        let indexes = try reader.readPackedNumbers()
        let owners = OwnerTable(indexes: indexes, lengths: try reader.readPackedNumbers())
        try reader.enterArray(exactly: members.count)
        for index in members.indices { members[index].process = try reader.readString() }
        var rebalance = try RebalanceState.read(from: &reader)
        let settings = try ClusterSettings.read(from: &reader)
        rebalance.changedAt = try reader.read()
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

extension Member: MsgpackStruct {
    package static let msgpack = MsgpackLayout(
        Self.init, \.id, \.name, \.address, \.respPort, \.httpPort, \.bootEpoch, \.zone, \.host,
        \.weight, \.state)
    package static let isExtensible = false
}

extension Member.State: MsgpackValue { package static let expected = "a member state" }
