import GrepvineDistCore

/// A set of glob patterns, indexed by their literal prefixes. A lookup tests only the patterns
/// with a prefix that the text also has.
package struct GlobIndex {
    /// Some patterns, each with its simplified form.
    private typealias Patterns = [GrepvineKey: [UInt8]]

    /// The patterns by the length of their prefix, and then by that prefix.
    private var entries: [Int: [GrepvineKey: Patterns]] = [:]

    /// Only so many bytes of a prefix count, which bounds the lookups for one text.
    private static let maxPrefixLength: Int = 64

    package init() {}

    package mutating func insert(_ pattern: [UInt8]) {
        let prefix: GrepvineKey = Self.prefix(of: pattern)
        entries[prefix.bytes.count, default: [:]][prefix, default: [:]][GrepvineKey(pattern)] =
            RedisGlob.simplified(pattern)
    }

    package mutating func remove(_ pattern: [UInt8]) {
        let prefix: GrepvineKey = Self.prefix(of: pattern)
        let length: Int = prefix.bytes.count
        entries[length]?[prefix]?[GrepvineKey(pattern)] = nil
        if entries[length]?[prefix]?.isEmpty == true { entries[length]?[prefix] = nil }
        if entries[length]?.isEmpty == true { entries[length] = nil }
    }

    /// Returns the patterns that match a text, in ascending order.
    package func patterns(matching text: [UInt8]) -> [[UInt8]] {
        var found: [[UInt8]] = []
        for (length, byPrefix) in entries where length <= text.count {
            for (pattern, simplified) in byPrefix[GrepvineKey(Array(text[..<length]))] ?? [:]
            where RedisGlob.matches(simplified[...], text[...]) {
                found.append(pattern.bytes)
            }
        }
        return found.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private static func prefix(of pattern: [UInt8]) -> GrepvineKey {
        GrepvineKey(Array(RedisGlob.literalPrefix(of: pattern).prefix(maxPrefixLength)))
    }
}
