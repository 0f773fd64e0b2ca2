package import GrepvineDistCore

// The encodings of the core types that several messages have.

extension MsgpackValue where Self: NumberedCase {
    package func write(to writer: inout MsgpackWriter) { writer.write(number) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.read(UInt8.self, Self.init(number:))
    }
}

extension HybridTimestamp: MsgpackValue {}
extension GrepvineContentType: MsgpackValue {}
extension GrepvineError.Code: MsgpackValue {}

extension GrepvineError: MsgpackStruct, MsgpackMessage {
    package static let msgpack = MsgpackLayout(
        Self.init(_:_:isDefinite:version:epoch:), \.code, \.message, \.isDefinite, \.version,
        \.epoch)
}

extension GrepvineAddress: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init(host:port:), \.host, \.port)
}

extension NodeID: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init(high:low:), \.high, \.low)
}

extension GrepvineVersion: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 2)
        writer.write(clock.rawValue)
        writer.write(origin)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.enterArray(2)
        return try Self(
            clock: HybridTimestamp(rawValue: reader.readUInt()), origin: reader.readUInt())
    }
}

extension GrepvineKey: MsgpackValue {
    package static let expected = "a key of 1 to \(maxLength) bytes"

    package func write(to writer: inout MsgpackWriter) { writer.write(binary: bytes) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let bytes = try reader.readBytes()
        guard (1...maxLength).contains(bytes.count) else { throw .invalid(expected) }
        return Self(bytes)
    }
}

extension GrepvineTime: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(milliseconds) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        Self(milliseconds: try reader.readInt())
    }
}

extension GrepvineConsistency: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        switch self {
        case .one: writer.write(1)
        case .quorum: writer.write(2)
        case .all: writer.write(3)
        case .localQuorum: writer.write(4)
        }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        switch try reader.readUInt() {
        case 1: .one
        case 2: .quorum
        case 3: .all
        case 4: .localQuorum
        default: throw .invalid("a consistency level")
        }
    }
}

/// Nil for `never`, true for `keep`, Unix milliseconds for `at`, and a one-element array of
/// milliseconds for `after`.
extension GrepvineExpiration: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        switch self {
        case .never: writer.writeNil()
        case .keep: writer.write(true)
        case .at(let time): writer.write(time)
        case .after(let time):
            writer.writeArray(count: 1)
            writer.write(time.wholeMilliseconds)
        }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        if try reader.readNilIfPresent() { return .never }
        if let time = try? reader.read(GrepvineTime.self) { return .at(time) }
        if try reader.enterSingleElementArrayIfPresent() {
            return .after(.milliseconds(try reader.readInt()))
        }
        guard try reader.readBool() else { throw .invalid("an expiration") }
        return .keep
    }
}

extension MsgpackWriter {
    /// Writes a non-negative count, clamped to `MsgpackReader.maxCount`.
    package mutating func write(count: Int) {
        precondition(count >= 0, "negative count \(count)")
        write(min(count, MsgpackReader.maxCount))
    }
}

extension MsgpackReader {
    /// Begins to read the first `count` fields of an array. Further fields, which a later release
    /// may append, are skipped (docs/design/front-ends.md).
    package mutating func enterArray(_ count: Int) throws(MsgpackError) {
        _ = try enterArray(count, upTo: count)
    }

    /// Begins to read an array whose last fields are optional, and returns the number to read.
    mutating func enterArray(_ required: Int, upTo limit: Int) throws(MsgpackError) -> Int {
        let count = try readArrayCount(upTo: limit)
        guard count >= required else { throw .invalid("an array of at least \(required) elements") }
        return count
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

    /// The upper bound of a count in a message.
    package static var maxCount: Int { ByteReader.maxCount }

    /// Reads a size or offset in the range `0...maxCount`.
    package mutating func readCount() throws(MsgpackError) -> Int {
        guard let number = Int(exactly: try readUInt()), number <= Self.maxCount else {
            throw .invalid("a count of at most \(Self.maxCount)")
        }
        return number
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
