/// The unread part of a serialised value. Reading beyond its end throws `malformed`.
struct SerializedInput {
    private(set) var rest: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

    func finish() throws(TranscodingError) {
        guard rest.isEmpty else { throw .malformed }
    }

    mutating func byte() throws(TranscodingError) -> UInt8 { try required(rest.popFirst()) }

    /// Reads one byte as a character, for formats whose type codes are letters.
    mutating func code() throws(TranscodingError) -> Unicode.Scalar { Unicode.Scalar(try byte()) }

    mutating func bytes(_ count: some BinaryInteger) throws(TranscodingError) -> ArraySlice<UInt8> {
        guard count >= 0, count <= rest.count else { throw .malformed }
        defer { rest = rest.dropFirst(Int(count)) }
        return rest.prefix(Int(count))
    }

    /// Reads the bytes before `delimiter`, and skips the delimiter.
    mutating func bytes(until delimiter: Unicode.Scalar) throws(TranscodingError) -> ArraySlice<
        UInt8
    > {
        let end = try required(rest.firstIndex(of: UInt8(ascii: delimiter)))
        return try bytes(end + 1 - rest.startIndex).dropLast()
    }

    mutating func text(until delimiter: Unicode.Scalar) throws(TranscodingError) -> String {
        String(decoding: try bytes(until: delimiter), as: UTF8.self)
    }

    mutating func bigEndian(_ size: Int) throws(TranscodingError) -> UInt64 {
        try bytes(size).reduce(0) { $0 << 8 | UInt64($1) }
    }

    mutating func littleEndian(_ size: Int) throws(TranscodingError) -> UInt64 {
        try bigEndian(size).byteSwapped >> (64 - 8 * size)
    }

    mutating func expect(_ text: String) throws(TranscodingError) {
        for expected in text.utf8 where try byte() != expected { throw .malformed }
    }
}

/// Unwraps a value that is present whenever the serialised input is valid.
func required<Value>(_ value: Value?) throws(TranscodingError) -> Value {
    guard let value else { throw .malformed }
    return value
}

extension Array {
    /// Returns the element at a position that comes from serialised input.
    func element(at index: some BinaryInteger) throws(TranscodingError) -> Element {
        guard index >= 0, index < count else { throw .malformed }
        return self[Int(index)]
    }
}
