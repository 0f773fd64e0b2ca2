/// The keys that hold the tags of computed values (docs/design/client.md).
///
/// They are read, cached and evicted like the keys of applications, but only a search of key names
/// shows them (`HiddenName`), and only a `ComputeCommand` writes them. A caller needs the
/// permissions of a key that has the tag's name.
package enum TagKey {
    /// No valid UTF-8 begins like this.
    static let prefix = [0xfe] + Array("grepvine:tag:".utf8)

    /// The time after which a tag expires, so that unused tags do not accumulate.
    package static let lifetime = Duration.seconds(30 * 86_400)

    package static func named(_ name: String) -> GrepvineKey { GrepvineKey(prefix + name.utf8) }

    /// Whether `key` holds a tag.
    package static func contains(_ key: UnsafeRawBufferPointer) -> Bool {
        unsafe key.first == 0xfe && key.starts(with: prefix)
    }

    package static func contains(_ key: [UInt8]) -> Bool {
        key.first == 0xfe && key.starts(with: prefix)
    }

    /// Returns the key whose permissions apply to `key`: the name of a tag, or else `key` itself.
    package static func authorizedName(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard unsafe contains(key), key.count > prefix.count else { return unsafe key }
        return unsafe UnsafeRawBufferPointer(rebasing: key[prefix.count...])
    }

    package static func authorizedName(of key: GrepvineKey) -> GrepvineKey {
        guard contains(key.bytes), key.bytes.count > prefix.count else { return key }
        return GrepvineKey(Array(key.bytes[prefix.count...]))
    }
}
