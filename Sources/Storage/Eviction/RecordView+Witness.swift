package import GrepvineDistCore

/// Witnesses: records whose value another owner holds (docs/design/witnesses.md). The stored value
/// is a `Witness`, which begins with the original length as that of a compressed record does.
extension RecordView {
    /// Whether the record has the key, version, type and expiry of a value, but not its bytes.
    @inline(__always)
    package var isWitness: Bool { flags & RecordLayout.isWitness != 0 }

    /// Nil unless the record is a witness.
    var witness: Witness? { isWitness ? Witness(decoding: storedValue.bytes) : nil }

    /// Returns a copy of the record that has this witness in place of its value.
    package func record(with witness: Witness) -> Record {
        Record(
            key: GrepvineKey(Array(key)), version: version, expiry: expiry,
            contentType: contentType, witness: witness, stamp: stamp)
    }

    /// Whether the record is a user's string of at least `minLength` bytes.
    @inline(__always)
    func mayBecomeWitness(minLength: Int) -> Bool {
        flags & (RecordLayout.isTombstone | RecordLayout.isStub | RecordLayout.isWitness) == 0
            && contentType.rawValue < Self.firstSpecialType && valueLength >= minLength
            && valueLength <= Self.maxCompressibleLength
    }

    /// The size of this record's witness, in bytes.
    var witnessSize: Int { (valueStart + Witness.size + 8) & ~7 }

    /// Writes the `witnessSize` bytes of this record's witness.
    func write(_ witness: Witness, at copy: UnsafeMutableRawPointer) {
        let flags = flags & ~RecordLayout.isCompressed | RecordLayout.isWitness
        writeFrame(at: copy, flags: flags, length: Witness.size)
        let fields = copy + valueStart
        fields.storeBytes(of: UInt32(witness.length).littleEndian, as: UInt32.self)
        fields.storeBytes(of: witness.fingerprint.littleEndian, toByteOffset: 4, as: UInt64.self)
        let checksum = RecordWriter.checksum(copy, valueStart + Witness.size)
        copy.storeBytes(of: checksum.littleEndian, as: UInt32.self)
    }
}
