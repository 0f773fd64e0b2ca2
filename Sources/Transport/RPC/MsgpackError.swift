/// An error in decoding msgpack: the input is malformed or does not match what the caller expected.
package enum MsgpackError: Error, Hashable, Sendable {
    /// A value is truncated, or declares a size larger than the remaining input.
    case truncated
    /// Arrays and maps are nested deeper than `MsgpackValidator.maxDepth`.
    case tooDeep
    /// The input contains more than `limit` values in total.
    case tooManyValues(limit: Int)
    /// The type byte denotes an extension type or is the reserved byte 0xc1.
    case unsupported(UInt8)
    /// The next value has a different type, or is a number out of range for the requested type.
    case mismatch(expected: MsgpackKind)
    /// The input ended where a value was expected.
    case unexpectedEnd
    /// Input remains after the last expected value.
    case trailingData
    /// A value has the right type but is not valid for its field. The payload describes what was
    /// expected.
    case invalid(String)
}

/// The msgpack value types, as named in error messages.
package enum MsgpackKind: String, Hashable, Sendable {
    case null = "nil"
    case bool
    case integer
    case unsignedInteger = "unsigned integer"
    case double
    case string
    case binary
    case array
    case map
}

extension MsgpackError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .truncated: "msgpack is truncated"
        case .tooDeep: "msgpack exceeds the nesting limit of \(MsgpackValidator.maxDepth) levels"
        case .tooManyValues(let limit): "msgpack exceeds the limit of \(limit) values"
        case .unsupported(let byte): "msgpack type 0x\(String(byte, radix: 16)) is not supported"
        case .mismatch(let kind): "msgpack: expected \(kind.rawValue)"
        case .unexpectedEnd: "msgpack ends where a value was expected"
        case .trailingData: "msgpack has unexpected trailing data"
        case .invalid(let expected): "msgpack: expected \(expected)"
        }
    }
}
