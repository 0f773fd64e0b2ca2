package import GrepvineDistCore

extension Topology: StoredCodec {
    func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.write(self)
        return writer.bytes
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in try reader.readTopology()
        }
    }
}

extension MsgpackWriter {
    package mutating func write(_ topology: Topology) {
        writeArray(count: 10)
        write(topology.cluster)
        write(topology.clusterID)
        write(topology.epoch)
        write(count: topology.replicas)
        writeArray(count: topology.members.count)
        for member in topology.members { write(member) }
        write(binary: PackedUInt16.encode(topology.owners.indexes))
        write(binary: PackedUInt16.encode(topology.owners.lengths))
        writeArray(count: topology.members.count)
        for member in topology.members { write(member.process) }
        write(topology.rebalance)
        write(topology.settings)
    }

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
    package mutating func readTopology() throws(MsgpackError) -> Topology {
        try enterArray(exactly: 10)
        let (cluster, clusterID) = (try readString(), try readNodeID())
        let (epoch, replicas) = (try readUInt(), try readCount())
        var members = try readList { (reader) throws(MsgpackError) in try reader.readMember() }
        let indexes = try readPackedNumbers()
        let owners = OwnerTable(indexes: indexes, lengths: try readPackedNumbers())
        try enterArray(exactly: members.count)
        for index in members.indices { members[index].process = try readString() }
        let (rebalance, settings) = (try readRebalanceState(), try readClusterSettings())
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

    package mutating func readMember() throws(MsgpackError) -> Member {
        try enterArray(exactly: 10)
        return Member(
            id: try readNodeID(), name: try readString(), address: try readAddress(),
            respPort: try readUInt16(), httpPort: try readUInt16(), bootEpoch: try readUInt(),
            zone: try readString(), host: try readString(), weight: try readUInt16(),
            state: try readMemberState())
    }

    private mutating func readMemberState() throws(MsgpackError) -> Member.State {
        guard let state = Member.State(rawValue: try readUInt8()) else {
            throw .invalid("a member state")
        }
        return state
    }
}
