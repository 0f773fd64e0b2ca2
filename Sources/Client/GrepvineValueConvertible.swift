public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A type that the client stores without encoding it: `[UInt8]`, `Data`, `String` or `Substring`.
///
/// Store a `Codable` value with the methods that have a `json:` or `as:` label instead.
public protocol GrepvineValueConvertible {
    /// The content type that is stored with values of this type.
    static var grepvineContentType: GrepvineContentType { get }
    /// The bytes to store.
    var grepvineBytes: [UInt8] { get }
}

extension [UInt8]: GrepvineValueConvertible {
    /// The content type `bytes`.
    public static var grepvineContentType: GrepvineContentType { .bytes }
    /// The array itself.
    public var grepvineBytes: [UInt8] { self }
}

extension Data: GrepvineValueConvertible {
    /// The content type `bytes`.
    public static var grepvineContentType: GrepvineContentType { .bytes }
    /// A copy of the data.
    public var grepvineBytes: [UInt8] { Array(self) }
}

extension String: GrepvineValueConvertible {}
extension Substring: GrepvineValueConvertible {}

extension GrepvineValueConvertible where Self: StringProtocol {
    /// The content type `text`.
    public static var grepvineContentType: GrepvineContentType { .text }
    /// The string's UTF-8 encoding.
    public var grepvineBytes: [UInt8] { Array(utf8) }
}
