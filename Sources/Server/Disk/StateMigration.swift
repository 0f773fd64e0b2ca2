import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// Reads the `state` files of 0.2.0 and earlier, which have several layouts under one magic. The
/// node then replaces the file atomically, so a crash leaves either the old or the new one.
///
/// The structure of the topology tells the layouts apart, so nothing is guessed:
///
/// | builds | topology | settings |
/// |---|---|---|
/// | 0.1.0, and 0.2.0-dev.1 with `resets` | 10 fields | msgpack arrays |
/// | 0.2.0-dev.2 | 11 fields | a wire value that ends after the rules |
/// | 0.2.0 | 11 fields | a wire value with 16 more bytes, the digest secret |
///
/// The result depends on the topology alone, so members that agreed on an epoch still do.
enum StateMigration {
    static let magic = Array("GRVSTAT2".utf8)

    /// Decodes the body of a file. Returns nil if it has none of the layouts.
    static func state(from body: [UInt8]) -> PersistedNodeState? {
        guard var fields = StateFile.Fields(body) else { return nil }
        guard !fields.topology.isEmpty else { return fields.state }
        guard let (topology, hasWireValues) = try? convert(fields.topology),
            let votes = convert(votes: fields.votes, hasWireValues: hasWireValues)
        else { return nil }
        fields.topology = topology
        fields.votes = votes
        return fields.state
    }

    /// Votes begin with the promised ballot. Before wire values, the accepted ballot followed, also
    /// if it was zero, and then any accepted topology without a length.
    private static func convert(votes: [UInt8], hasWireValues: Bool) -> [UInt8]? {
        guard !votes.isEmpty else { return [] }
        var rest = votes.span.bytes
        guard let promised = try? rest.read(GrepvineVersion.self) else { return nil }
        if hasWireValues {
            guard (try? rest.read(Bool.self)) == true else { return votes }
        }
        guard let ballot = try? rest.read(GrepvineVersion.self) else { return nil }
        guard !rest.isEmpty else { return promised.wireBytes + false.wireBytes }
        let accepted = hasWireValues ? (try? rest.read([UInt8].self)) : [UInt8](copying: rest)
        guard let accepted, let (topology, _) = try? convert(accepted) else { return nil }
        var writer = ByteWriter()
        writer.write(fields: promised, true, ballot, topology)
        return writer.bytes
    }

    /// Returns a stored `Response.topology` in the current encoding.
    private static func convert(_ response: [UInt8]) throws(MsgpackError) -> (
        topology: [UInt8], hasWireValues: Bool
    ) {
        var reader = try MsgpackReader(response)
        try reader.enterArray(exactly: 2)
        _ = try reader.read(UInt8.self)
        let fieldCount = try reader.readArrayCount()
        guard fieldCount == 10 || fieldCount == 11 else { throw .invalid("a topology") }
        let cluster = try reader.readString()
        let clusterID = try reader.read(NodeID.self)
        let epoch = try reader.readUInt()
        let replicas = try reader.readCount()
        var members: [Member] = []
        for _ in 0..<(try reader.readArrayCount()) { members.append(try reader.read()) }
        let owners = try reader.readOwnerTable()
        try reader.enterArray(exactly: members.count)
        for index in members.indices { members[index].process = try reader.readString() }
        let hasWireValues = fieldCount == 11
        var (rebalance, settings) =
            hasWireValues
            ? (try RebalanceState.read(from: &reader), try reader.readWireSettings())
            : (try reader.readRebalanceArrays(), try reader.readSettingsArrays())
        if hasWireValues { rebalance.changedAt = try reader.readNumbers() }
        try reader.finish()
        settings.values["witnesses"] = nil
        // Without a value, each member would follow its own flag.
        if settings.version > 0, settings.values["auto-remove-quorum"] == nil {
            settings.values["auto-remove-quorum"] = "majority"
        }
        guard
            let topology = Topology(
                cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
                members: members, owners: owners, rebalance: rebalance, settings: settings)
        else { throw .invalid("a consistent topology") }
        return (Response.topology(topology).encoded(), hasWireValues)
    }
}

extension MsgpackReader {
    /// A missing digest secret becomes zero, as public as the digests of those builds were. The
    /// members share no secret from which all of them, in any epoch, could derive another.
    fileprivate mutating func readWireSettings() throws(MsgpackError) -> ClusterSettings {
        let bytes = try readBytes()
        let padded = bytes + SipHash.Key.zero.wireBytes
        let settings = [bytes, padded].compactMap { ClusterSettings(wireBytes: $0.span.bytes) }
        guard let first = settings.first else { throw .invalid("cluster settings") }
        return first
    }

    fileprivate mutating func readSettingsArrays() throws(MsgpackError) -> ClusterSettings {
        let count = try readArrayCount()
        guard count == 3 || count == 4 else { throw .invalid("cluster settings") }
        return ClusterSettings(
            version: try readUInt(), values: try readTextPairs(), accounts: try readTextPairs(),
            rules: count == 4 ? try readTextPairs() : [:])
    }

    fileprivate mutating func readRebalanceArrays() throws(MsgpackError) -> RebalanceState {
        let count = try readArrayCount()
        guard count == 4 || count == 5 else { throw .invalid("a rebalance state") }
        var state = RebalanceState()
        for _ in 0..<(try readArrayCount()) {
            let partition = try enterPartitionEntry(fields: 3)
            state.moves[partition] = PartitionMove(
                source: try read(), destination: try read())
        }
        state.changedAt = try readNumbers()
        if try !readNilIfPresent() {
            try enterArray(exactly: 10)
            state.plan = RebalancePlan(
                target: try readOwnerTable(), origin: try readOwnerTable(),
                originReplicas: try readCount(), originWeights: try readPackedNumbers(),
                originCopies: try readCount(), moveCount: try readCount(), epoch: try readUInt(),
                isRollback: try readBool())
        }
        for _ in 0..<(try readArrayCount()) {
            let partition = try enterPartitionEntry(fields: 2)
            state.staleOwners[partition] = try readCount()
        }
        for _ in 0..<(count == 5 ? try readArrayCount() : 0) {
            let partition = try enterPartitionEntry(fields: 2)
            state.resets[partition] = HybridTimestamp(rawValue: try readUInt())
        }
        return state
    }

    fileprivate mutating func readOwnerTable() throws(MsgpackError) -> OwnerTable {
        let table = OwnerTable(indexes: try readPackedNumbers(), lengths: try readPackedNumbers())
        guard let table else { throw .invalid("an owner table") }
        return table
    }

    fileprivate mutating func readNumbers() throws(MsgpackError) -> [UInt64] {
        var numbers: [UInt64] = []
        for _ in 0..<(try readArrayCount()) { numbers.append(try readUInt()) }
        return numbers
    }

    private mutating func enterPartitionEntry(fields: Int) throws(MsgpackError) -> Partition {
        try enterArray(exactly: fields)
        let number = try read(UInt16.self)
        guard number < Partition.count else { throw .invalid("a partition number") }
        return Partition(number: number)
    }

    private mutating func readTextPairs() throws(MsgpackError) -> [String: String] {
        var map: [String: String] = [:]
        for _ in 0..<(try readArrayCount()) {
            try enterArray(exactly: 2)
            let name = try readString()
            map[name] = try readString()
        }
        return map
    }
}
