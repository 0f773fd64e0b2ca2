package import GrepvineDistCore

/// A gossiped statement about one member: its state and, optionally, its metadata. Every update
/// carries the name and address, so that a receiver can add a member that it does not know yet
/// (rule S2).
///
/// Merging updates is commutative and idempotent: any order and any repetition give the same view.
package struct MembershipUpdate: Hashable, Sendable {
    package var id: NodeID
    /// The member's name. Name and address do not change within a boot epoch.
    package var name: String
    package var address: GrepvineAddress
    package var state: MemberState
    /// The nodes that failed to reach the member, at most `GossipLimit.maxAccusers`. Empty unless
    /// the member is suspect.
    package var accusers: [NodeID]
    package var versionedMetadata: VersionedMetadata?

    package init(
        id: NodeID, name: String, address: GrepvineAddress, state: MemberState,
        accusers: [NodeID] = [],
        versionedMetadata: VersionedMetadata? = nil
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.state = state
        self.accusers = accusers
        self.versionedMetadata = versionedMetadata
    }

    private static let metadataFlag: UInt8 = 0x80
    private static let livenesses: [MemberStatus.Liveness] = [.alive, .suspect, .dead, .left]

    package func encode(into writer: inout ByteWriter) {
        writer.write(state.liveness.rank | (versionedMetadata == nil ? 0 : Self.metadataFlag))
        writer.write(id)
        writer.write(state.bootEpoch)
        writer.write(state.incarnation)
        writer.write(text: name)
        writer.write(text: address.host)
        writer.write(address.port)
        if state.liveness == .suspect {
            writer.write(UInt8(accusers.count))
            for accuser in accusers { writer.write(accuser) }
        }
        if let versionedMetadata {
            writer.write(versionedMetadata.version)
            var blob = ByteWriter(capacity: 128)
            versionedMetadata.metadata.encode(into: &blob)
            writer.write(uint16Prefixed: blob.bytes)
        }
    }

    package init?(from reader: inout ByteReader) {
        guard let flags = reader.readUInt8(),
            let liveness = Self.livenesses.first(where: { $0.rank == flags & ~Self.metadataFlag }),
            let id = reader.readNodeID(),
            let bootEpoch = reader.readCounter(), let incarnation = reader.readCounter(),
            let name = reader.readText(limit: GossipLimit.maxMemberNameLength),
            let host = reader.readText(limit: GossipLimit.maxHostLength),
            let port = reader.readUInt16(),
            let accusers = liveness == .suspect ? Self.readAccusers(&reader) : []
        else { return nil }
        self.init(
            id: id, name: name, address: GrepvineAddress(host: host, port: port),
            state: MemberState(bootEpoch: bootEpoch, incarnation: incarnation, liveness: liveness),
            accusers: accusers)
        guard flags & Self.metadataFlag != 0 else { return }
        guard let version = reader.readCounter(), let blob = reader.readUInt16Prefixed(),
            let metadata = MemberMetadata(blob)
        else { return nil }
        versionedMetadata = VersionedMetadata(version: version, metadata: metadata)
    }

    private static func readAccusers(_ reader: inout ByteReader) -> [NodeID]? {
        reader.readList(count: reader.readUInt8(), upTo: GossipLimit.maxAccusers) {
            $0.readNodeID()
        }
    }
}
