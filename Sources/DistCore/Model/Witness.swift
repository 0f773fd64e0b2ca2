/// The length and fingerprint that a record has in place of a value that another owner holds
/// (docs/design/witnesses.md).
package struct Witness: Hashable, Sendable {
    /// The size of the encoding in bytes: 4 for the length and 8 for the fingerprint.
    package static let size = 12

    /// The length of the value in bytes.
    package let length: Int
    /// A hash of the value, by which its holder recognises a rewrite that was made without it.
    /// It is 0 in a witness that only answers a read and is never stored.
    package let fingerprint: UInt64

    package init(length: Int, fingerprint: UInt64 = 0) {
        self.length = length
        self.fingerprint = fingerprint
    }

    package init(of value: RawSpan) {
        self.init(length: value.byteCount, fingerprint: FastHash.hash(value, secret: 0))
    }

    /// Decodes `size` bytes.
    package init(decoding bytes: RawSpan) {
        self.init(
            length: Int(UInt32(littleEndian: bytes.loadUInt32(0))),
            fingerprint: UInt64(littleEndian: bytes.loadUInt64(4)))
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: Self.size)
        writer.write(UInt32(length))
        writer.write(fingerprint)
        return writer.bytes
    }
}

extension Record {
    /// Creates the witness of a string.
    package init(
        key: GrepvineKey, version: GrepvineVersion, expiry: GrepvineTime? = nil,
        contentType: GrepvineContentType = .bytes, witness: Witness, stamp: UInt64 = 0
    ) {
        self.init(
            key: key, version: version, expiry: expiry, contentType: contentType,
            value: witness.encoded(), stamp: stamp)
        isWitness = true
    }

    /// Nil unless the record is a witness.
    package var witness: Witness? { isWitness ? value.withRawSpan(Witness.init(decoding:)) : nil }

    /// The length of the value in bytes, also for a witness.
    package var valueLength: Int { witness?.length ?? value.count }
}
