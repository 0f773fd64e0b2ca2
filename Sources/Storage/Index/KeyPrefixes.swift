/// The prefixes to which a key listing is restricted. None begins with another, so a key has at
/// most one of them. An empty list selects no key.
package struct KeyPrefixes: Hashable, Sendable {
    /// The prefixes in ascending order, each after its length in one byte.
    package let encoded: [UInt8]

    private static let maxCount = 16
    private static let maxLength = Int(UInt8.max)

    /// Creates the list, or returns nil if a prefix is empty or there are too many. Long prefixes
    /// are shortened, so the caller must still apply its own filter to the selected keys.
    package init?(_ prefixes: [[UInt8]]) {
        var distinct: [ArraySlice<UInt8>] = []
        for prefix in prefixes.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            guard !prefix.isEmpty else { return nil }
            if let last = distinct.last, prefix.starts(with: last) { continue }
            distinct.append(prefix.prefix(Self.maxLength))
        }
        guard distinct.count <= Self.maxCount else { return nil }
        encoded = distinct.flatMap { [UInt8($0.count)] + $0 }
    }

    /// Decodes untrusted bytes; nil unless they are the `encoded` form of a list.
    package init?(encoded: [UInt8]) {
        guard let decoded = Self(Self.split(encoded)), decoded.encoded == encoded else {
            return nil
        }
        self = decoded
    }

    package var elements: [[UInt8]] { Self.split(encoded) }

    @inline(__always)
    func matches(_ key: UnsafeRawBufferPointer) -> Bool {
        var start = 1
        while start < encoded.count {
            let length = Int(encoded[start - 1])
            if length <= key.count {
                var same = 0
                while same < length, key[same] == encoded[start + same] { same += 1 }
                if same == length { return true }
            }
            start += length + 1
        }
        return false
    }

    private static func split(_ encoded: [UInt8]) -> [[UInt8]] {
        var rest = encoded[...]
        var prefixes = [[UInt8]]()
        while let length = rest.popFirst() {
            prefixes.append(Array(rest.prefix(Int(length))))
            rest = rest.dropFirst(Int(length))
        }
        return prefixes
    }
}
