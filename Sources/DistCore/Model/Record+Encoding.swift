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
            keyLength: key.bytes.count, valueLength: value.count, expires: expiry != nil)
    }

    /// Encodes the record into the first `encodedSize` bytes of a buffer.
    package func encode(to bytes: UnsafeMutableRawBufferPointer) {
        precondition(
            !key.bytes.isEmpty && key.bytes.count <= Key.maxLength && value.count <= UInt32.max,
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
        let flags = RecordLayout.flags(Partition(of: key), kind, expires: expiry != nil)
        let keyEnd = RecordLayout.headerSize + key.bytes.count
        let valueStart = keyEnd + (expiry == nil ? 0 : 8)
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
        copy(value, to: valueStart)
        store(UInt8(ascii: "\n"), at: valueStart + value.count)
    }

    /// Encodes an expiry time, clamped to at least 1 ms after the Unix epoch because the format
    /// requires a positive value.
    private static func encodedExpiry(_ expiry: WallTime) -> UInt64 {
        UInt64(bitPattern: max(1, expiry.milliseconds))
    }

    /// Decodes a record that occupies all of `bytes`. Returns nil if any field is invalid. The
    /// checksum is not verified, because the enclosing frame has its own.
    ///
    /// - Parameter expected: A key whose storage the record shares if it has that key.
    package init?(decoding bytes: RawSpan, expecting expected: Key? = nil) {
        guard bytes.byteCount > RecordLayout.headerSize else { return nil }
        let valueLength = Int(UInt32(littleEndian: bytes.loadUInt32(RecordLayout.valueLength)))
        let keyLength = bytes.loadUInt16(RecordLayout.keyLength)
        let flags = UInt16(bytes.loadUInt16(RecordLayout.flags))
        let expires = flags & RecordLayout.expires != 0
        let keyEnd = RecordLayout.headerSize + keyLength
        let valueStart = keyEnd + (expires ? 8 : 0)
        let end = valueStart + valueLength
        guard keyLength > 0,
            bytes.byteCount
                == RecordLayout.size(
                    keyLength: keyLength, valueLength: valueLength, expires: expires),
            bytes.hasValidTrailer(from: end),
            RecordLayout.areValidFlags(flags, hasValue: valueLength > 0)
        else { return nil }
        let expiry = expires ? Int64(bitPattern: UInt64(littleEndian: bytes.loadUInt64(keyEnd))) : 0
        let key = bytes.extracting(RecordLayout.headerSize..<keyEnd)
        guard expires ? expiry > 0 : true,
            Slot(of: key).partition == RecordLayout.partition(flags)
        else { return nil }
        self.init(
            key: key.key(reusing: expected),
            version: Version(
                clock: HybridTimestamp(
                    rawValue: UInt64(littleEndian: bytes.loadUInt64(RecordLayout.clock))),
                origin: UInt64(littleEndian: bytes.loadUInt64(RecordLayout.origin))),
            kind: flags & RecordLayout.isTombstone == 0 ? .value : .tombstone,
            expiry: expires ? WallTime(milliseconds: expiry) : nil,
            contentType: ContentType(rawValue: bytes[RecordLayout.contentType]),
            value: bytes.extracting(valueStart..<end).array)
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
    fileprivate func key(reusing known: Key?) -> Key {
        guard let known, known.bytes.count == byteCount,
            unsafe commonPrefixLength(with: known.bytes.span.bytes) == byteCount
        else { return Key(array) }
        return known
    }

    /// A copy of the bytes.
    fileprivate var array: [UInt8] {
        unsafe withUnsafeBytes { unsafe Array($0) }
    }
}
