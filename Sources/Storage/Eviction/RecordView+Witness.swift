import GrepvineDistCore

/// Witnesses: records whose value another owner holds (docs/design/witnesses.md). A witness is laid
/// out like a compressed record without its block, so it still has the value's length.
extension RecordView {
    /// Whether the record has the key, version, type and expiry of a value, but not its bytes.
    @inline(__always)
    package var isWitness: Bool { flags & RecordLayout.isWitness != 0 }

    /// Whether the record is a user's string of at least `minLength` bytes.
    @inline(__always)
    func mayBecomeWitness(minLength: Int) -> Bool {
        flags & (RecordLayout.isTombstone | RecordLayout.isStub | RecordLayout.isWitness) == 0
            && contentType.rawValue < Self.firstSpecialType && valueLength >= minLength
            && valueLength <= Self.maxCompressibleLength
    }

    /// The size of this record's witness, in bytes.
    var witnessSize: Int { size(withBlock: []) }

    /// Writes the `witnessSize` bytes of this record's witness.
    func writeWitness(at copy: UnsafeMutableRawPointer) {
        let flags = flags & ~RecordLayout.isCompressed | RecordLayout.isWitness
        writeCopy(at: copy, flags: flags, block: [], dictionary: 0)
    }
}
