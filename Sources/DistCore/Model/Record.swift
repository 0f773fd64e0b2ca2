/// What a version of a key is. Absence is not a kind: it never beats anything.
package enum RecordKind: Sendable {
    case value, tombstone
}

/// How people and tools may read the bytes of a value. Nodes never interpret them.
public struct GrepvineContentType: RawRepresentable, Hashable, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let bytes = GrepvineContentType(rawValue: 0)
    public static let text = GrepvineContentType(rawValue: 1)
    public static let json = GrepvineContentType(rawValue: 2)
    /// What a node with a log must not forget beside its records: never stored under a key.
    package static let note = GrepvineContentType(rawValue: 14)
    /// Elements of a collection that is too long for one value (`LongList`, `LongTable`). It is a
    /// document under a key that nobody lists.
    package static let piece = GrepvineContentType(rawValue: 13)
    /// Members of a long sorted set by their names. Searches find them in its other pieces.
    package static let pieceByName = GrepvineContentType(rawValue: 12)
    /// What a program has decided (`CommitRecord`): no document, and no key that anybody lists.
    package static let commit = GrepvineContentType(rawValue: 15)
    /// Collections, which are text: one element a line (`Collection`).
    package static let hash = GrepvineContentType(rawValue: 16)
    package static let list = GrepvineContentType(rawValue: 17)
    package static let set = GrepvineContentType(rawValue: 18)
    package static let sortedSet = GrepvineContentType(rawValue: 19)
    package static let stream = GrepvineContentType(rawValue: 20)
    /// A list that is stored in pieces.
    package static let longList = GrepvineContentType(rawValue: 21)
    package static let longHash = GrepvineContentType(rawValue: 22)
    package static let longSet = GrepvineContentType(rawValue: 23)
    package static let longSortedSet = GrepvineContentType(rawValue: 24)
    package static let longStream = GrepvineContentType(rawValue: 25)

    package var isCollection: Bool { rawValue >= 16 }

    package var isPiece: Bool { self == .piece || self == .pieceByName }

    /// Most of its elements lie in pieces.
    package var hasPieces: Bool { self == .longList || self == .longStream || isLongTable }

    /// Such a hash, set or sorted set (`LongTable`).
    package var isLongTable: Bool { [.longHash, .longSet, .longSortedSet].contains(self) }

    /// What a collection with pieces is to clients.
    package var whenShort: ContentType {
        switch self {
        case .longList: .list
        case .longHash: .hash
        case .longSet: .set
        case .longSortedSet: .sortedSet
        case .longStream: .stream
        default: self
        }
    }

    /// Which types TYPE and SCAN tell apart: all but collections are one.
    package var kind: UInt8 { isCollection ? whenShort.rawValue : 0 }

    /// Keys of this type are internal: clients do not see them in listings.
    package var isHidden: Bool { self == .commit || isPiece }
}

/// One version of one key: the only thing that nodes store, send and merge.
package struct Record: Hashable, Sendable {
    package var key: Key
    package var version: Version
    package var kind: RecordKind
    /// Past this time the record is a tombstone of the same version.
    package var expiry: WallTime?
    package var contentType: ContentType
    /// Empty for a tombstone.
    package var value: [UInt8]

    package init(
        key: Key, version: Version, kind: RecordKind = .value, expiry: WallTime? = nil,
        contentType: ContentType = .bytes, value: [UInt8] = []
    ) {
        self.key = key
        self.version = version
        self.kind = kind
        self.expiry = expiry
        self.contentType = contentType
        self.value = value
    }

    package static func tombstone(_ key: Key, _ version: Version) -> Record {
        Record(key: key, version: version, kind: .tombstone)
    }

    package func isExpired(at time: WallTime) -> Bool {
        if let expiry { expiry <= time } else { false }
    }

    /// A value that readers may see at `time`.
    package func isLive(at time: WallTime) -> Bool { kind == .value && !isExpired(at: time) }
}

/// Where the parts of a record lie when it is bytes: in a memory segment, in a log file, on the
/// wire. Little-endian. The key follows the header, then the expiry if there is one, the value, a
/// newline, and zeroes up to a multiple of eight.
package enum RecordLayout {
    /// CRC32C of everything after itself up to the newline; filled in by the log, 0 elsewhere.
    package static let checksum = 0
    package static let valueLength = 4
    package static let clock = 8
    package static let origin = 16
    package static let keyLength = 24
    /// Two bytes: the partition in the lower ten bits, flags above.
    package static let flags = 26
    package static let contentType = 28
    package static let header = 29

    static let partitionBits: UInt16 = 0x3ff
    package static let isTombstone: UInt16 = 1 << 10
    /// Eight bytes behind the key: milliseconds since 1970.
    package static let expires: UInt16 = 1 << 11
    /// Only in the memory of a node: header, key and expiry are all that is here, and behind them
    /// stands where the whole record lies.
    package static let isHead: UInt16 = 1 << 12

    /// How many bytes a record takes.
    package static func size(keyLength: Int, valueLength: Int, expires: Bool) -> Int {
        (header + keyLength + (expires ? 8 : 0) + valueLength + 1 + 7) & ~7
    }

    /// What stands at `flags` of a record that is whole.
    package static func flags(_ partition: Partition, _ kind: RecordKind, expires: Bool) -> UInt16 {
        partition.number | (kind == .tombstone ? isTombstone : 0) | (expires ? Self.expires : 0)
    }

    /// The partition of a record with these flags. The bits leave no others.
    package static func partition(_ flags: UInt16) -> Partition {
        Partition(number: flags & partitionBits)
    }

    /// A whole record may have these flags, with a value or without one.
    package static func mayBe(_ flags: UInt16, hasValue: Bool) -> Bool {
        flags & ~(partitionBits | isTombstone | expires) == 0
            && (flags & isTombstone == 0 || !hasValue)
    }
}
