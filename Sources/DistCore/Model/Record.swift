/// Whether a record is a value or a tombstone. An absent key has no record, and so loses to both.
package enum RecordKind: Sendable {
    case value, tombstone
}

/// How much of a full replica's reserved memory and disk space a write may use
/// (docs/design/storage.md).
///
/// A Paxos round on a full node does not mix removals with other writes, because it would be
/// rejected as a whole.
package enum WriteAdmission: UInt8, Sendable {
    /// None of it.
    case ordinary
    /// A part of it. The write completes one that other replicas have already accepted.
    case repair
    /// All of it. The write belongs to a command that does not add data.
    case removal
    /// All of it. The write belongs to a transaction for which the replica had the memory.
    case reserved
}

/// A one-byte tag, stored with each value, that describes its format: `bytes`, `text` or `json`.
/// Other raw values are used internally, for example for Redis collections.
public struct GrepvineContentType: RawRepresentable, Hashable, Sendable, Codable {
    /// The tag as it is stored and sent.
    public let rawValue: UInt8

    /// Creates a content type from its tag.
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Arbitrary binary data.
    public static let bytes = GrepvineContentType(rawValue: 0)
    /// UTF-8 text.
    public static let text = GrepvineContentType(rawValue: 1)
    /// A JSON document.
    public static let json = GrepvineContentType(rawValue: 2)
    /// A `MetadataRecord`: node state that is persisted in the write-ahead log and never stored
    /// under a key.
    package static let metadataRecord = GrepvineContentType(rawValue: 14)
    /// One chunk of a collection that is too large for a single value (`ChunkIndex`). It is stored
    /// under an `InternalKey`.
    package static let chunk = GrepvineContentType(rawValue: 13)
    /// A chunk of a large sorted set's index by member name. Grep does not need it, because the
    /// same members are in the set's other chunks.
    package static let chunkByName = GrepvineContentType(rawValue: 12)
    /// A job or an idempotency record (`SystemRecordRequest`). It is stored under an `InternalKey`.
    package static let system = GrepvineContentType(rawValue: 11)
    /// A tag of computed values, of which only the version matters. It is stored under a `TagKey`.
    package static let tag = GrepvineContentType(rawValue: 10)
    /// A transaction's `CommitRecord`. It is hidden from grep and from key listings.
    package static let commit = GrepvineContentType(rawValue: 15)
    /// Redis collections, stored as text with one element per line.
    package static let hash = GrepvineContentType(rawValue: 16)
    package static let list = GrepvineContentType(rawValue: 17)
    package static let set = GrepvineContentType(rawValue: 18)
    package static let sortedSet = GrepvineContentType(rawValue: 19)
    package static let stream = GrepvineContentType(rawValue: 20)
    /// Collections that are stored in chunks.
    package static let chunkedList = GrepvineContentType(rawValue: 21)
    package static let chunkedHash = GrepvineContentType(rawValue: 22)
    package static let chunkedSet = GrepvineContentType(rawValue: 23)
    package static let chunkedSortedSet = GrepvineContentType(rawValue: 24)
    package static let chunkedStream = GrepvineContentType(rawValue: 25)
    /// Selects all types of collections in a `GrepFilter`. No record has this type.
    package static let anyCollection = GrepvineContentType(rawValue: 255)

    /// Whether the value is a hash, a list, a set, a sorted set or a stream.
    public var isCollection: Bool { rawValue >= 16 }

    package var isChunk: Bool { self == .chunk || self == .chunkByName }

    /// Whether this is a collection that stores most of its elements in separate chunks.
    package var isChunked: Bool {
        rawValue >= Self.chunkedList.rawValue && rawValue <= Self.chunkedStream.rawValue
    }

    /// Whether this is a chunked hash, set or sorted set (`TableValue`).
    package var isChunkedTable: Bool {
        self == .chunkedHash || self == .chunkedSet || self == .chunkedSortedSet
    }

    /// The unchunked equivalent of this type, which is the type that clients see.
    package var unchunked: GrepvineContentType {
        switch self {
        case .chunkedList: .list
        case .chunkedHash: .hash
        case .chunkedSet: .set
        case .chunkedSortedSet: .sortedSet
        case .chunkedStream: .stream
        default: self
        }
    }

    /// The type as TYPE and SCAN distinguish it: the unchunked tag for a collection, and 0 for all
    /// string types.
    package var kind: UInt8 { isCollection ? unchunked.rawValue : 0 }

    /// Whether only a node may write a record of this type: a chunk, a root that lists chunks, a
    /// commit record, a system record, a metadata record or a tag.
    package var isInternal: Bool { (10...15).contains(rawValue) || isChunked }

    /// Whether this is the type of a user's string, and not of a collection or an internal record.
    package var isString: Bool { rawValue < 10 }

    /// Whether keys of this type are internal and omitted from key listings.
    package var isHidden: Bool { isPinned || isChunk || self == .tag }

    /// Whether a record of this type is exempt from eviction.
    package var isPinned: Bool { self == .commit || self == .system }
}

/// One version of one key: the unit of storage, replication and last-write-wins merging.
package struct Record: Hashable, Sendable {
    /// The highest value and the default of the setting `max-value-size`, in bytes.
    package static let maxValueSize = 16 << 20
    package static let defaultMaxValueSize = 8 << 20

    package var key: GrepvineKey
    package var version: GrepvineVersion
    /// From this time on, the record is treated as a tombstone with the same version.
    package var expiry: GrepvineTime?
    package var kind: RecordKind
    package var contentType: GrepvineContentType
    /// The value's bytes; empty for a tombstone.
    package var value: [UInt8]
    /// The number with which a client has stored a computed value, to compare it with the value's
    /// tags later. It is opaque to nodes, and 0 for other values and for tombstones.
    package var stamp: UInt64

    package init(
        key: GrepvineKey, version: GrepvineVersion, kind: RecordKind = .value,
        expiry: GrepvineTime? = nil,
        contentType: GrepvineContentType = .bytes, value: [UInt8] = [], stamp: UInt64 = 0
    ) {
        self.key = key
        self.version = version
        self.kind = kind
        self.expiry = expiry
        self.contentType = contentType
        self.value = value
        self.stamp = stamp
    }

    package static func tombstone(_ key: GrepvineKey, _ version: GrepvineVersion) -> Record {
        Record(key: key, version: version, kind: .tombstone)
    }

    package func isExpired(at time: GrepvineTime) -> Bool {
        if let expiry { expiry <= time } else { false }
    }

    package func isLive(at time: GrepvineTime) -> Bool { kind == .value && !isExpired(at: time) }
}

/// Byte offsets and flag bits of an encoded record, as used in memory segments, log files and
/// network frames. Integers are little-endian. The header is followed by the key, an optional
/// expiry time, an optional stamp, the value, a newline, and zero padding to a multiple of eight
/// bytes.
package enum RecordLayout {
    /// Offset of the CRC32C of all following bytes up to the newline. The log computes it;
    /// elsewhere it is 0.
    package static let checksum = 0
    package static let valueLength = 4
    package static let clock = 8
    package static let origin = 16
    package static let keyLength = 24
    /// Offset of a 16-bit field with the partition number in the low 10 bits and flags above.
    package static let flags = 26
    package static let contentType = 28
    package static let headerSize = 29

    static let partitionBits: UInt16 = 0x3ff
    package static let isTombstone: UInt16 = 1 << 10
    /// Flag: the key is followed by an 8-byte expiry time in milliseconds since the Unix epoch.
    package static let expires: UInt16 = 1 << 11
    /// Flag, used only in memory: the value was moved to disk, and this record is a stub with only
    /// the fields before the value, followed by the location of the full record.
    package static let isStub: UInt16 = 1 << 12
    /// Flag, used only in a node's own memory and log: the value is compressed.
    package static let isCompressed: UInt16 = 1 << 13
    /// Flag: the value is preceded by an 8-byte stamp, which is not 0.
    package static let isStamped: UInt16 = 1 << 14
    /// Flag, found only in logs of 0.2.0: another node had the value, and 12 bytes are in its place.
    package static let lacksValue: UInt16 = 1 << 15

    /// The encoded size of a record in bytes, including padding.
    package static func size(
        keyLength: Int, valueLength: Int, expires: Bool, isStamped: Bool = false
    ) -> Int {
        (headerSize + keyLength + (expires ? 8 : 0) + (isStamped ? 8 : 0) + valueLength + 8) & ~7
    }

    /// Builds the `flags` field of a full record (not the stub of a value moved to disk).
    package static func flags(
        _ partition: Partition, _ kind: RecordKind, expires: Bool, isStamped: Bool
    ) -> UInt16 {
        partition.number | (kind == .tombstone ? isTombstone : 0) | (expires ? Self.expires : 0)
            | (isStamped ? Self.isStamped : 0)
    }

    /// Extracts the partition from a `flags` field. Every 10-bit value is a valid partition.
    package static func partition(_ flags: UInt16) -> Partition {
        Partition(number: flags & partitionBits)
    }

    /// Whether `flags` is valid for a record that was not spilled to disk: no unknown bits are set,
    /// and a tombstone has neither a value nor a stamp.
    package static func areValidFlags(_ flags: UInt16, hasValue: Bool) -> Bool {
        flags & ~(partitionBits | isTombstone | expires | isStamped) == 0
            && (flags & isTombstone == 0 || !hasValue && flags & isStamped == 0)
    }
}

/// Encoding of a record in `RecordLayout`, the format shared by memory, the log and the network.
extension Record {
    /// Encodes the record once for all owners. The checksum is left at 0; each owner's log computes
    /// it.
    package func encoded() -> [UInt8] {
        let size = encodedSize
        // Safe: `encode` initialises all bytes.
        return unsafe [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
            unsafe encode(to: UnsafeMutableRawBufferPointer(buffer))
            count = size
        }
    }

    /// The size of the encoded record in bytes.
    package var encodedSize: Int {
        RecordLayout.size(
            keyLength: key.bytes.count, valueLength: value.count, expires: expiry != nil,
            isStamped: stamp != 0)
    }

    /// Encodes the record into the first `encodedSize` bytes of a buffer.
    package func encode(to bytes: UnsafeMutableRawBufferPointer) {
        precondition(
            !key.bytes.isEmpty && key.bytes.count <= GrepvineKey.maxLength
                && value.count <= UInt32.max,
            "cannot encode a record with a \(key.bytes.count)-byte key and a"
                + " \(value.count)-byte value")
        // Safe: all offsets are below `encodedSize`.
        precondition(bytes.count >= encodedSize, "the buffer is too small for the record")
        func store<Number: FixedWidthInteger & BitwiseCopyable>(_ number: Number, at offset: Int) {
            unsafe bytes.storeBytes(of: number.littleEndian, toByteOffset: offset, as: Number.self)
        }
        func copy(_ blob: [UInt8], to offset: Int) {
            let rest = unsafe UnsafeMutableRawBufferPointer(rebasing: bytes[offset...])
            unsafe blob.withUnsafeBytes { unsafe rest.copyMemory(from: $0) }
        }
        let flags = RecordLayout.flags(
            Partition(of: key), kind, expires: expiry != nil, isStamped: stamp != 0)
        let keyEnd = RecordLayout.headerSize + key.bytes.count
        let valueStart = keyEnd + (expiry == nil ? 0 : 8) + (stamp == 0 ? 0 : 8)
        // The padding is in the last word.
        store(UInt64(0), at: encodedSize - 8)
        store(UInt32(0), at: RecordLayout.checksum)
        store(UInt32(value.count), at: RecordLayout.valueLength)
        store(version.clock.rawValue, at: RecordLayout.clock)
        store(version.origin, at: RecordLayout.origin)
        store(UInt16(key.bytes.count), at: RecordLayout.keyLength)
        store(flags, at: RecordLayout.flags)
        store(contentType.rawValue, at: RecordLayout.contentType)
        copy(key.bytes, to: RecordLayout.headerSize)
        if let expiry { store(Self.encodedExpiry(expiry), at: keyEnd) }
        if stamp != 0 { store(stamp, at: valueStart - 8) }
        copy(value, to: valueStart)
        store(UInt8(ascii: "\n"), at: valueStart + value.count)
    }

    /// Encodes an expiry time, clamped to at least 1 ms after the Unix epoch because the format
    /// requires a positive value.
    private static func encodedExpiry(_ expiry: GrepvineTime) -> UInt64 {
        UInt64(bitPattern: max(1, expiry.milliseconds))
    }

    /// Decodes a record that occupies all of `bytes`. Returns nil if any field is invalid. The
    /// checksum is not verified, because the enclosing frame has its own.
    ///
    /// - Parameter expected: A key whose storage the record shares if it has that key.
    package init?(decoding bytes: RawSpan, expecting expected: GrepvineKey? = nil) {
        guard bytes.byteCount > RecordLayout.headerSize else { return nil }
        let valueLength = Int(UInt32(littleEndian: bytes.loadUInt32(RecordLayout.valueLength)))
        let keyLength = bytes.loadUInt16(RecordLayout.keyLength)
        let flags = UInt16(bytes.loadUInt16(RecordLayout.flags))
        let contentType = GrepvineContentType(rawValue: bytes[RecordLayout.contentType])
        let expires = flags & RecordLayout.expires != 0
        let isStamped = flags & RecordLayout.isStamped != 0
        let keyEnd = RecordLayout.headerSize + keyLength
        let valueStart = keyEnd + (expires ? 8 : 0) + (isStamped ? 8 : 0)
        let end = valueStart + valueLength
        guard keyLength > 0,
            bytes.byteCount
                == RecordLayout.size(
                    keyLength: keyLength, valueLength: valueLength, expires: expires,
                    isStamped: isStamped),
            bytes.hasValidTrailer(from: end),
            RecordLayout.areValidFlags(flags, hasValue: valueLength > 0)
        else { return nil }
        let expiry = expires ? Int64(bitPattern: UInt64(littleEndian: bytes.loadUInt64(keyEnd))) : 0
        let stamp = isStamped ? UInt64(littleEndian: bytes.loadUInt64(valueStart - 8)) : 0
        let key = bytes.extracting(RecordLayout.headerSize..<keyEnd)
        guard expires ? expiry > 0 : true, isStamped == (stamp != 0),
            Slot(of: key).partition == RecordLayout.partition(flags)
        else { return nil }
        self.init(
            key: key.key(reusing: expected),
            version: GrepvineVersion(
                clock: HybridTimestamp(
                    rawValue: UInt64(littleEndian: bytes.loadUInt64(RecordLayout.clock))),
                origin: UInt64(littleEndian: bytes.loadUInt64(RecordLayout.origin))),
            kind: flags & RecordLayout.isTombstone == 0 ? .value : .tombstone,
            expiry: expires ? GrepvineTime(milliseconds: expiry) : nil,
            contentType: contentType,
            value: [UInt8](copying: bytes.extracting(valueStart..<end)), stamp: stamp)
    }
}

extension RawSpan {
    /// Loads a little-endian 16-bit integer.
    fileprivate func loadUInt16(_ offset: Int) -> Int {
        Int(self[offset]) | Int(self[offset + 1]) << 8
    }

    /// Whether the byte at `end` is a newline followed only by zero padding.
    fileprivate func hasValidTrailer(from end: Int) -> Bool {
        guard self[end] == UInt8(ascii: "\n") else { return false }
        for offset in end + 1..<byteCount where self[offset] != 0 { return false }
        return true
    }

    /// Returns the bytes as a key: `known` if it is equal, and otherwise a copy.
    fileprivate func key(reusing known: GrepvineKey?) -> GrepvineKey {
        if let known, known.bytes.withRawSpan({ hasSameBytes(as: $0) }) { return known }
        return GrepvineKey([UInt8](copying: self))
    }
}
