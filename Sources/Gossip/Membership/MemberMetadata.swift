package import GrepvineDistCore

/// The attributes that a member gossips about itself. Metadata is small, changes rarely and is
/// always replaced as a unit.
///
/// The topology epoch and digest reveal which nodes have a stale topology (rule P3). `clusterID`
/// and `viewDigest` let nodes agree on the membership during cluster formation (rule P5).
package struct MemberMetadata: Hashable, Sendable {
    package var respPort: UInt16 = 0
    package var httpPort: UInt16 = 0
    /// The member's zone label. Zone and host are truncated to 64 bytes at a character boundary
    /// when encoded.
    package var zone = ""
    package var host = ""
    /// The member's relative share of the data, from 1 to 1000.
    package var weight: UInt16 = 100
    package var topologyEpoch: UInt64 = 0
    package var topologyDigest: UInt64 = 0
    /// The ID of the node's cluster; zero until the node has its topology.
    package var clusterID = NodeID.none
    /// A hash of the nodes with which this one would form a cluster; 0 once it has one.
    package var viewDigest: UInt64 = 0
    /// A hash of the configured seeds, in any order; 0 without seeds.
    package var seedDigest: UInt64 = 0
    /// Whether a configured seed leads to another cluster.
    package var hasForeignSeed = false
    /// The larger half of the node's deployment, if the node has met one itself.
    package var rival: RivalCluster?
    /// Whether the node has no data directory, and whether its policy may evict any key.
    package var isDiskless = false
    package var evictsAnyKey = false
    /// Whether the node's name comes from its host, so that it may return under another.
    package var isNamedByHost = false
    /// The number of partitions that are still recovering and do not count towards read quorums
    /// (rule R5).
    package var recovering: UInt16 = 0
    /// The lowest RPC protocol version that the node supports.
    package var minProtocolVersion: UInt16 = 1
    package var maxProtocolVersion: UInt16 = 1
    /// Opaque bytes after the known fields, forwarded unchanged: the caller's own data or the
    /// fields of a later version. At most `maxExtraSize` bytes.
    package var extra: [UInt8] = []

    package init() {}

    /// The protocol versions that the member supports; only the minimum if the advertised range is
    /// inverted.
    package var protocols: ClosedRange<UInt16> {
        minProtocolVersion...max(minProtocolVersion, maxProtocolVersion)
    }

    package static let maxExtraSize = 256

    package func encode(into writer: inout ByteWriter) {
        precondition(
            extra.count <= Self.maxExtraSize, "extra metadata is too large: \(extra.count) bytes")
        writer.write(
            fields: respPort, httpPort, weight, recovering, minProtocolVersion, maxProtocolVersion,
            topologyEpoch, topologyDigest, viewDigest, seedDigest, clusterID)
        let flags = [isDiskless, evictsAnyKey, rival != nil, hasForeignSeed, isNamedByHost]
        writer.write(flags.reversed().reduce(UInt8(0)) { $0 << 1 | ($1 ? 1 : 0) })
        if let rival { writer.write(fields: rival.id, rival.size, rival.isDisposable) }
        writer.write(text: zone.truncated(toBytes: GossipLimit.maxLabelLength))
        writer.write(text: host.truncated(toBytes: GossipLimit.maxLabelLength))
        writer.write(raw: extra)
    }

    /// Decodes metadata; nil if a field is missing or exceeds its limit.
    package init?(_ bytes: ArraySlice<UInt8>) {
        var reader = ByteReader(bytes)
        guard bytes.count <= GossipLimit.maxMetadataSize,
            let respPort = reader.readUInt16(), let httpPort = reader.readUInt16(),
            let weight = reader.readUInt16(), let recovering = reader.readUInt16(),
            let minimum = reader.readUInt16(), let maximum = reader.readUInt16(),
            let epoch = reader.readUInt64(), let digest = reader.readUInt64(),
            let view = reader.readUInt64(), let seeds = reader.readUInt64(),
            let cluster = reader.readNodeID(), let flags = reader.readUInt8(), flags <= 31
        else { return nil }
        if flags & 4 != 0 {
            guard let id = reader.readNodeID(), let size = reader.readUInt16(),
                let isDisposable = reader.readUInt8(), isDisposable <= 1
            else { return nil }
            rival = RivalCluster(id: id, size: size, isDisposable: isDisposable == 1)
        }
        guard let zone = reader.readText(limit: GossipLimit.maxLabelLength),
            let host = reader.readText(limit: GossipLimit.maxLabelLength),
            reader.remaining <= Self.maxExtraSize,
            let extra = reader.read(count: reader.remaining)
        else { return nil }
        self.respPort = respPort
        self.httpPort = httpPort
        self.weight = weight
        self.recovering = recovering
        minProtocolVersion = minimum
        maxProtocolVersion = maximum
        topologyEpoch = epoch
        topologyDigest = digest
        viewDigest = view
        clusterID = cluster
        isDiskless = flags & 1 != 0
        evictsAnyKey = flags & 2 != 0
        self.zone = zone
        self.host = host
        seedDigest = seeds
        hasForeignSeed = flags & 8 != 0
        isNamedByHost = flags & 16 != 0
        self.extra = Array(extra)
    }
}

/// A second cluster of one deployment, to which the members of the smaller cluster defer (rule P5).
package struct RivalCluster: Hashable, Sendable {
    package var id: NodeID
    /// See `ClusterSummary`.
    package var size: UInt16
    package var isDisposable: Bool

    package init(id: NodeID, size: UInt16, isDisposable: Bool) {
        self.id = id
        self.size = size
        self.isDisposable = isDisposable
    }
}

/// A member's metadata with a version that increases on each change within a boot epoch. Version 0
/// means that only the member's state has been received so far.
package struct VersionedMetadata: Hashable, Sendable {
    package var version: UInt64
    package var metadata: MemberMetadata

    package init(version: UInt64, metadata: MemberMetadata) {
        self.version = version
        self.metadata = metadata
    }

    package static let unknown = VersionedMetadata(version: 0, metadata: MemberMetadata())
}

extension String {
    /// Returns the longest prefix of complete characters that fits into `limit` UTF-8 bytes.
    package func truncated(toBytes limit: Int) -> String {
        var text = self
        while text.utf8.count > limit { text.removeLast() }
        return text
    }
}

extension ByteWriter {
    /// Writes a one-byte length followed by at most 255 bytes of UTF-8.
    mutating func write(text: String) { write(uint8Prefixed: Array(text.utf8)) }
}

extension ByteReader {
    /// Reads a length-prefixed string; nil unless it is valid UTF-8 of at most `limit` bytes.
    mutating func readText(limit: Int) -> String? {
        guard let bytes = readUInt8Prefixed(), bytes.count <= limit else { return nil }
        return String(validating: bytes, as: UTF8.self)
    }
}

extension RawSpan {
    /// Reads a length-prefixed string, which must be valid UTF-8 of at most `limit` bytes.
    mutating func readText(limit: Int) throws(MalformedMessage) -> String {
        let length: Int = try read(UInt8.self) { Int($0) <= limit ? Int($0) : nil }
        return try read(count: length) { String(validating: [UInt8](copying: $0), as: UTF8.self) }
    }

    /// Reads a boot epoch, incarnation or version, which must not exceed `GossipLimit.maxCounter`.
    mutating func readCounter() throws(MalformedMessage) -> UInt64 {
        try read(UInt64.self) { $0 <= GossipLimit.maxCounter ? $0 : nil }
    }

    /// Reads `count` elements, which must be at most `limit`.
    mutating func readList<Element: WireValue>(count: some BinaryInteger, upTo limit: Int = .max)
        throws(MalformedMessage) -> [Element]
    {
        guard count <= limit else { throw MalformedMessage() }
        var list: [Element] = []
        while list.count < count { list.append(try read(Element.self)) }
        return list
    }
}
