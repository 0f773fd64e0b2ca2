package import GrepvineDistCore

/// Encodes the field types shared by hand-written codecs, whose messages are msgpack arrays.
/// An absent optional field is nil, and a pair is a two-element array.
extension MsgpackWriter {
    package mutating func write(_ id: NodeID) { writePair(id.high, id.low) }

    package mutating func write(_ id: NodeID?) {
        if let id { write(id) } else { writeNil() }
    }

    package mutating func write(_ version: GrepvineVersion) {
        writePair(version.clock.rawValue, version.origin)
    }

    package mutating func write(_ version: GrepvineVersion?) {
        if let version { write(version) } else { writeNil() }
    }

    package mutating func write(_ key: GrepvineKey) { write(binary: key.bytes) }

    package mutating func write(_ level: GrepvineConsistency?) {
        switch level {
        case nil: writeNil()
        case .one: write(1)
        case .quorum: write(2)
        case .all: write(3)
        case .localQuorum: write(4)
        }
    }

    /// Writes an expiration: nil for `never`, true for `keep`, Unix milliseconds for `at`, and a
    /// one-element array of milliseconds for `after`.
    package mutating func write(_ expiration: GrepvineExpiration) {
        switch expiration {
        case .never: writeNil()
        case .keep: write(true)
        case .at(let time): write(time.milliseconds)
        case .after(let time):
            writeArray(count: 1)
            write(time.wholeMilliseconds)
        }
    }

    package mutating func write(_ time: GrepvineTime?) {
        if let time { write(time.milliseconds) } else { writeNil() }
    }

    package mutating func write(_ address: GrepvineAddress) {
        writeArray(count: 2)
        write(address.host)
        write(UInt64(address.port))
    }

    /// Writes a non-negative count, clamped to `MsgpackReader.maxCount`.
    package mutating func write(count: Int) {
        precondition(count >= 0, "negative count \(count)")
        write(min(count, MsgpackReader.maxCount))
    }

    package mutating func write(optional count: Int?) {
        if let count { write(count: count) } else { writeNil() }
    }

    package mutating func write(_ failure: GrepvineError) {
        writeArray(count: 5)
        write(failure.code.rawValue)
        write(failure.message)
        write(failure.isDefinite)
        write(failure.version)
        if let epoch = failure.epoch { write(epoch) } else { writeNil() }
    }

    private mutating func writePair(_ first: UInt64, _ second: UInt64) {
        writeArray(count: 2)
        write(first)
        write(second)
    }
}

extension MsgpackReader {
    /// Begins to read the first `count` fields of an array. Further fields, which a later release
    /// may append, are skipped (docs/design/front-ends.md).
    package mutating func enterArray(_ count: Int) throws(MsgpackError) {
        guard try readArrayCount(upTo: count) == count else {
            throw .invalid("an array of at least \(count) elements")
        }
    }

    /// Begins to read an array that a node stores or passes on, and so must understand completely.
    package mutating func enterArray(exactly count: Int) throws(MsgpackError) {
        guard try readArrayCount() == count else { throw .invalid("an array of \(count) elements") }
    }

    /// Reads an array header if the next value is an array, and returns whether it was. Throws
    /// unless that array has exactly one element.
    package mutating func enterSingleElementArrayIfPresent() throws(MsgpackError) -> Bool {
        guard let count = try? readArrayCount() else { return false }
        guard count == 1 else { throw .invalid("an array of 1 element") }
        return true
    }

    package mutating func readNodeID() throws(MsgpackError) -> NodeID {
        let (high, low) = try readPair()
        return NodeID(high: high, low: low)
    }

    package mutating func readOptionalNodeID() throws(MsgpackError) -> NodeID? {
        try readNilIfPresent() ? nil : try readNodeID()
    }

    package mutating func readVersion() throws(MsgpackError) -> GrepvineVersion {
        let (clock, origin) = try readPair()
        return GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: origin)
    }

    package mutating func readOptionalVersion() throws(MsgpackError) -> GrepvineVersion? {
        try readNilIfPresent() ? nil : try readVersion()
    }

    package mutating func readKey() throws(MsgpackError) -> GrepvineKey {
        let bytes = try readBytes()
        guard (1...GrepvineKey.maxLength).contains(bytes.count) else {
            throw .invalid("a key of 1 to \(GrepvineKey.maxLength) bytes")
        }
        return GrepvineKey(bytes)
    }

    package mutating func readConsistency() throws(MsgpackError) -> GrepvineConsistency? {
        if try readNilIfPresent() { return nil }
        switch try readUInt() {
        case 1: return .one
        case 2: return .quorum
        case 3: return .all
        case 4: return .localQuorum
        default: throw .invalid("a consistency level")
        }
    }

    package mutating func readExpiration() throws(MsgpackError) -> GrepvineExpiration {
        if try readNilIfPresent() { return .never }
        if let time = try? readInt() { return .at(GrepvineTime(milliseconds: time)) }
        if try enterSingleElementArrayIfPresent() { return .after(.milliseconds(try readInt())) }
        guard try readBool() else { throw .invalid("an expiration") }
        return .keep
    }

    package mutating func readOptionalTime() throws(MsgpackError) -> GrepvineTime? {
        try readNilIfPresent() ? nil : GrepvineTime(milliseconds: try readInt())
    }

    package mutating func readAddress() throws(MsgpackError) -> GrepvineAddress {
        try enterArray(2)
        return GrepvineAddress(host: try readString(), port: try readUInt16())
    }

    package mutating func readUInt16() throws(MsgpackError) -> UInt16 {
        guard let number = UInt16(exactly: try readUInt()) else {
            throw .invalid("a 16-bit number")
        }
        return number
    }

    package mutating func readUInt8() throws(MsgpackError) -> UInt8 {
        guard let number = UInt8(exactly: try readUInt()) else { throw .invalid("an 8-bit number") }
        return number
    }

    /// Reads the number of an enum's case. `expected` describes the enum in the error.
    mutating func readCase<Case: RawRepresentable<UInt8>>(_ expected: String)
        throws(MsgpackError) -> Case
    {
        guard let value = Case(rawValue: try readUInt8()) else { throw .invalid(expected) }
        return value
    }

    mutating func readCase<Case: NumberedCase>(_ expected: String) throws(MsgpackError) -> Case {
        guard let value = Case(number: try readUInt8()) else { throw .invalid(expected) }
        return value
    }

    /// The upper bound of a count in a message.
    package static var maxCount: Int { ByteReader.maxCount }

    /// Reads a size or offset in the range `0...maxCount`.
    package mutating func readCount() throws(MsgpackError) -> Int {
        guard let number = Int(exactly: try readUInt()), number <= Self.maxCount else {
            throw .invalid("a count of at most \(Self.maxCount)")
        }
        return number
    }

    package mutating func readOptionalCount() throws(MsgpackError) -> Int? {
        try readNilIfPresent() ? nil : try readCount()
    }

    package mutating func readFailure() throws(MsgpackError) -> GrepvineError {
        try enterArray(5)
        let code = GrepvineError.Code(rawValue: try readString())
        let message = try readString()
        let isDefinite = try readBool()
        let version = try readOptionalVersion()
        let epoch = try readNilIfPresent() ? nil : try readUInt()
        return GrepvineError(code, message, isDefinite: isDefinite, version: version, epoch: epoch)
    }

    /// Reads an array, decoding each element with `read`. The declared count is safe to trust,
    /// because `MsgpackValidator` has checked that all elements are present.
    mutating func readList<Element>(
        _ read: (inout MsgpackReader) throws(MsgpackError) -> Element
    ) throws(MsgpackError) -> [Element] {
        var elements: [Element] = []
        for _ in 0..<(try readArrayCount()) { elements.append(try read(&self)) }
        return elements
    }

    private mutating func readPair() throws(MsgpackError) -> (UInt64, UInt64) {
        try enterArray(2)
        return (try readUInt(), try readUInt())
    }
}

/// Decodes one message from `bytes` with `read`, and throws if any input remains.
///
/// - Parameter limit: The maximum number of msgpack values in the message.
func decodeMessage<Message>(
    _ bytes: UnsafeRawBufferPointer, limit: Int = MsgpackValidator.defaultLimit,
    _ read: (inout MsgpackReader) throws(MsgpackError) -> Message
) throws(MsgpackError) -> Message {
    var reader = try MsgpackReader(borrowing: bytes, limit: limit)
    let message = try read(&reader)
    try reader.finish()
    return message
}
