package import GrepvineDistCore

/// The evictions that the other owners and the log have yet to learn of, as `PeerEvictionNotice`s.
struct EvictionNotices {
    var notifiesOwners = false
    private(set) var forOwners: [UInt8] = []
    private(set) var forLog: [[UInt8]] = []

    /// The size at which a batch for the log ends, so that it needs no file of its own.
    private static let logBatchBytes = 2 << 10

    /// Whether eviction must pause until the notices have been sent.
    var isFull: Bool { forOwners.count >= 256 << 10 }

    mutating func queueForOwners(
        _ key: UnsafeRawBufferPointer, _ version: GrepvineVersion, expiry: GrepvineTime? = nil
    ) {
        guard notifiesOwners else { return }
        PeerEvictionNotice.append(key, version, expiry: expiry, to: &forOwners)
    }

    mutating func queueForLog(_ key: UnsafeRawBufferPointer, _ version: GrepvineVersion) {
        if forLog.last?.count ?? .max >= Self.logBatchBytes { forLog.append([]) }
        PeerEvictionNotice.append(key, version, to: &forLog[forLog.count - 1])
    }

    mutating func takeForOwners() -> [UInt8] { exchange(&forOwners, with: []) }

    mutating func takeForLog() -> [[UInt8]] { exchange(&forLog, with: []) }
}

/// The encoding of one eviction decision for other owners: timestamp, origin, key length, expiry
/// and key. Only `volatile-s3fifo` sends an expiry, and the notice then describes a tombstone.
package enum PeerEvictionNotice {
    static let headerSize = 26

    package static func append(
        _ key: UnsafeRawBufferPointer, _ version: GrepvineVersion, expiry: GrepvineTime? = nil,
        to bytes: inout [UInt8]
    ) {
        let time = expiry?.milliseconds ?? 0
        withUnsafeBytes(of: version.clock.rawValue.littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: version.origin.littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: UInt16(key.count).littleEndian) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: time.littleEndian) { bytes.append(contentsOf: $0) }
        bytes.append(contentsOf: key)
    }

    /// Decodes the first notice in `bytes` and returns it with its encoded size; nil if it is
    /// truncated or invalid.
    package static func first(
        of bytes: UnsafeRawBufferPointer
    ) -> (key: UnsafeRawBufferPointer, version: GrepvineVersion, expiry: GrepvineTime?, size: Int)?
    {
        guard bytes.count > headerSize else { return nil }
        func load<Field: FixedWidthInteger & BitwiseCopyable>(
            _ offset: Int, as field: Field.Type
        ) -> Field {
            Field(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: field))
        }
        let length = Int(load(16, as: UInt16.self))
        let time = load(18, as: Int64.self)
        guard length > 0, bytes.count >= headerSize + length, time >= 0 else { return nil }
        let version = GrepvineVersion(
            clock: HybridTimestamp(rawValue: load(0, as: UInt64.self)),
            origin: load(8, as: UInt64.self)
        )
        let key = UnsafeRawBufferPointer(rebasing: bytes[headerSize..<headerSize + length])
        return (
            key, version, time == 0 ? nil : GrepvineTime(milliseconds: time), headerSize + length
        )
    }
}
