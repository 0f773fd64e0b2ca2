public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A value that can be a prefix, a message, the name of a lease or an argument of a command.
///
/// Strings, numbers and `UUID` stand for their text in UTF-8. `[UInt8]`, `Data` and `GrepvineKey`
/// stand for their bytes. A `LosslessStringConvertible` type can conform without further code.
public protocol GrepvineBytesConvertible: Sendable {
    /// The bytes that are sent for this value.
    var grepvineBytes: [UInt8] { get }
}

extension GrepvineBytesConvertible where Self: LosslessStringConvertible {
    /// The description in UTF-8.
    public var grepvineBytes: [UInt8] { Array(description.utf8) }
}

extension GrepvineBytesConvertible where Self: Sequence<UInt8> {
    /// The elements.
    public var grepvineBytes: [UInt8] { Array(self) }
}

extension String: GrepvineBytesConvertible {}
extension Substring: GrepvineBytesConvertible {}
extension Int: GrepvineBytesConvertible {}
extension Int64: GrepvineBytesConvertible {}
extension UInt64: GrepvineBytesConvertible {}
extension Double: GrepvineBytesConvertible {}
extension [UInt8]: GrepvineBytesConvertible {}
extension Data: GrepvineBytesConvertible {}

extension GrepvineKey: GrepvineBytesConvertible {
    /// The bytes of the key.
    public var grepvineBytes: [UInt8] { bytes }

    /// The key decoded as UTF-8, or nil if it is not valid UTF-8.
    public var text: String? { String(validating: bytes, as: UTF8.self) }
}
