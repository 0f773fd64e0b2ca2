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

    private typealias Path<Value> = any WritableKeyPath<Self, Value> & Sendable

    /// The encoding begins with these numbers. The cluster ID, a byte of flags, any rival, the
    /// labels and `extra` follow.
    private static let shortNumbers: [Path<UInt16>] = [
        \.respPort, \.httpPort, \.weight, \.recovering, \.minProtocolVersion, \.maxProtocolVersion,
    ]
    private static let longNumbers: [Path<UInt64>] = [
        \.topologyEpoch, \.topologyDigest, \.viewDigest, \.seedDigest,
    ]
    private static let flags: [(mask: UInt8, path: Path<Bool>)] = [
        (1, \.isDiskless), (2, \.evictsAnyKey), (8, \.hasForeignSeed), (16, \.isNamedByHost),
    ]
    private static let rivalMask: UInt8 = 4

    private var flagBits: UInt8 {
        Self.flags.reduce(rival == nil ? 0 : Self.rivalMask) {
            self[keyPath: $1.path] ? $0 | $1.mask : $0
        }
    }

    package func encode(into writer: inout ByteWriter) {
        precondition(
            extra.count <= Self.maxExtraSize, "extra metadata is too large: \(extra.count) bytes")
        for path in Self.shortNumbers { writer.write(self[keyPath: path]) }
        for path in Self.longNumbers { writer.write(self[keyPath: path]) }
        writer.write(clusterID)
        writer.write(flagBits)
        rival?.write(to: &writer)
        writer.write(text: zone.truncated(toBytes: GossipLimit.maxLabelLength))
        writer.write(text: host.truncated(toBytes: GossipLimit.maxLabelLength))
        writer.write(raw: extra)
    }

    /// Decodes metadata; nil if a field is missing or exceeds its limit.
    package init?(_ bytes: ArraySlice<UInt8>) {
        guard bytes.count <= GossipLimit.maxMetadataSize,
            let metadata = Array(bytes).withRawSpan({ try? Self.read($0) })
        else { return nil }
        self = metadata
    }

    private static func read(_ bytes: RawSpan) throws(MalformedMessage) -> Self {
        var body = bytes
        var metadata = Self()
        for path in shortNumbers { metadata[keyPath: path] = try body.read() }
        for path in longNumbers { metadata[keyPath: path] = try body.read() }
        metadata.clusterID = try body.read()
        let bits = try body.read(UInt8.self)
        for (mask, path) in flags { metadata[keyPath: path] = bits & mask != 0 }
        if bits & rivalMask != 0 { metadata.rival = try body.read(RivalCluster.self) }
        metadata.zone = try body.readText(limit: GossipLimit.maxLabelLength)
        metadata.host = try body.readText(limit: GossipLimit.maxLabelLength)
        guard metadata.flagBits == bits, body.byteCount <= maxExtraSize else {
            throw MalformedMessage()
        }
        metadata.extra = [UInt8](copying: body)
        return metadata
    }
}

/// A second cluster of one deployment, to which the members of the smaller cluster defer (rule P5).
package struct RivalCluster: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(Self.init, \.id, \.size, \.isDisposable)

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
