package import GrepvineDistCore

/// A gossiped statement about one member: its state and, optionally, its metadata. Every update
/// carries the name and address, so that a receiver can add a member that it does not know yet
/// (rule S2).
///
/// Merging updates is commutative and idempotent: any order and any repetition give the same view.
package struct MembershipUpdate: Hashable, Sendable, WireValue {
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

    package func write(to writer: inout ByteWriter) {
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

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let flags = try body.read(UInt8.self)
        guard let liveness = livenesses.first(where: { $0.rank == flags & ~metadataFlag }) else {
            throw MalformedMessage()
        }
        let id = try body.read(NodeID.self)
        let state = try MemberState(
            bootEpoch: body.readCounter(), incarnation: body.readCounter(), liveness: liveness)
        let name = try body.readText(limit: GossipLimit.maxMemberNameLength)
        let address = try GrepvineAddress(
            host: body.readText(limit: GossipLimit.maxHostLength), port: body.read(UInt16.self))
        var update = Self(id: id, name: name, address: address, state: state)
        if liveness == .suspect {
            let count = try body.read(UInt8.self)
            update.accusers = try body.readList(count: count, upTo: GossipLimit.maxAccusers)
        }
        guard flags & metadataFlag != 0 else { return update }
        let version = try body.readCounter()
        let length = Int(try body.read(UInt16.self))
        let metadata = try body.read(count: length) { MemberMetadata([UInt8](copying: $0)[...]) }
        update.versionedMetadata = VersionedMetadata(version: version, metadata: metadata)
        return update
    }
}
