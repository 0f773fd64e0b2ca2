public import GrepvineDistCore

/// A value that the client accepts as a key: a `GrepvineKey`, a `String` or a `Substring`.
public protocol GrepvineKeyConvertible: Sendable {
    /// The key that this value names.
    var grepvineKey: GrepvineKey { get }
}

extension GrepvineKey: GrepvineKeyConvertible {
    /// The key itself.
    public var grepvineKey: GrepvineKey { self }
}

extension String: GrepvineKeyConvertible {}
extension Substring: GrepvineKeyConvertible {}

extension GrepvineKeyConvertible where Self: StringProtocol {
    /// The key made of this string's UTF-8 encoding.
    public var grepvineKey: GrepvineKey { GrepvineKey(self) }
}

extension Dictionary where Key == GrepvineKey {
    /// The value for the key that has the UTF-8 bytes of a string.
    @_disfavoredOverload
    public subscript(key: String) -> Value? { self[GrepvineKey(key)] }
}
