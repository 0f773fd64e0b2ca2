public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A type whose values identify the keys of a ``GrepvineKeyspace``.
///
/// `String`, all integer types, `UUID`, `[UInt8]`, `Data` and ``GrepvineKey`` conform. An enum or a
/// struct whose raw value is one of these conforms without further code:
///
///     enum Region: String, GrepvineID { case north, south }
///
/// Different IDs must have different bytes.
public protocol GrepvineID: GrepvineBytesConvertible, Hashable {
    /// Creates the ID that has these bytes. Returns nil if no ID has them.
    init?(grepvineBytes: [UInt8])
}

extension GrepvineID where Self: LosslessStringConvertible {
    /// Parses a description in UTF-8.
    public init?(grepvineBytes: [UInt8]) {
        guard let text = String(validating: grepvineBytes, as: UTF8.self) else { return nil }
        self.init(text)
    }
}

extension GrepvineID where Self: RawRepresentable, RawValue: GrepvineID {
    /// The bytes of the raw value.
    public var grepvineBytes: [UInt8] { rawValue.grepvineBytes }

    /// Creates the ID whose raw value has these bytes.
    public init?(grepvineBytes: [UInt8]) {
        guard let rawValue = RawValue(grepvineBytes: grepvineBytes) else { return nil }
        self.init(rawValue: rawValue)
    }
}

extension String: GrepvineID {}
extension Int: GrepvineID {}
extension Int8: GrepvineID {}
extension Int16: GrepvineID {}
extension Int32: GrepvineID {}
extension Int64: GrepvineID {}
extension Int128: GrepvineID {}
extension UInt: GrepvineID {}
extension UInt8: GrepvineID {}
extension UInt16: GrepvineID {}
extension UInt32: GrepvineID {}
extension UInt64: GrepvineID {}
extension UInt128: GrepvineID {}

extension UUID: GrepvineID {
    /// The text of the UUID in lower case, as RFC 9562 and most other languages write it.
    public var grepvineBytes: [UInt8] { Array(uuidString.lowercased().utf8) }

    /// Parses the text of a UUID.
    public init?(grepvineBytes: [UInt8]) {
        self.init(uuidString: String(decoding: grepvineBytes, as: UTF8.self))
    }
}

extension [UInt8]: GrepvineID {
    /// Takes the bytes as they are.
    public init(grepvineBytes: [UInt8]) { self = grepvineBytes }
}

extension Data: GrepvineID {
    /// Takes the bytes as they are.
    public init(grepvineBytes: [UInt8]) { self.init(grepvineBytes) }
}

extension GrepvineKey: GrepvineID {
    /// Takes the bytes as they are.
    public init(grepvineBytes: [UInt8]) { self.init(grepvineBytes) }
}
