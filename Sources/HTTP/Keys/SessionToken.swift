import GrepvineDistCore

/// The versions that an HTTP client wrote last, which it presents to read its own writes on any
/// node (rule R4).
///
/// The token needs no signature. A version in it is only a lower bound for a read by its sender,
/// and never reaches a clock or a record.
struct SessionToken: Equatable {
    private struct Write: Equatable {
        let keyHash: UInt64
        let version: GrepvineVersion
    }

    /// At most `capacity` writes to different keys, the oldest first.
    private var writes: [Write] = []
    /// Whether older writes were dropped to make room.
    private var hasOverflowed = false

    static let capacity = 32
    /// The length in characters of a full token.
    static let maxLength = ((1 + capacity * 24) * 4 + 2) / 3

    init() {}

    /// Decodes a token. Returns nil if it is malformed.
    init?(_ text: String) {
        guard text.utf8.count <= Self.maxLength, let bytes = Base64URL.decoded(text) else {
            return nil
        }
        var reader = ByteReader(bytes)
        guard let flag = reader.readUInt8(), flag <= 1 else { return nil }
        hasOverflowed = flag == 1
        while reader.remaining > 0 {
            guard let keyHash = reader.readUInt64(), let version = reader.readVersion()
            else { return nil }
            writes.append(Write(keyHash: keyHash, version: version))
        }
    }

    var text: String {
        var writer = ByteWriter(capacity: 1 + writes.count * 24)
        writer.write(UInt8(hasOverflowed ? 1 : 0))
        for write in writes {
            writer.write(write.keyHash)
            writer.write(write.version)
        }
        return Base64URL.encoded(writer.bytes)
    }

    /// Returns the newest version that the client wrote to the key; nil if the token has none.
    func version(of key: GrepvineKey) -> GrepvineVersion? {
        let keyHash = Self.hash(of: key)
        return writes.first { $0.keyHash == keyHash }?.version
    }

    /// Returns the level at which to read a key. A key that may have been dropped from the token
    /// needs at least a quorum.
    func level(forReading key: GrepvineKey, requested level: GrepvineConsistency)
        -> GrepvineConsistency
    {
        hasOverflowed && level != .all && version(of: key) == nil ? .quorum : level
    }

    mutating func record(_ version: GrepvineVersion, of key: GrepvineKey) {
        let newest = max(version, self.version(of: key) ?? .zero)
        let keyHash = Self.hash(of: key)
        writes.removeAll { $0.keyHash == keyHash }
        writes.append(Write(keyHash: keyHash, version: newest))
        guard writes.count > Self.capacity else { return }
        writes.removeFirst()
        hasOverflowed = true
    }

    private static func hash(of key: GrepvineKey) -> UInt64 {
        SipHash.hash(key.bytes, SipHash.Key(low: 0, high: 0)).low
    }
}
