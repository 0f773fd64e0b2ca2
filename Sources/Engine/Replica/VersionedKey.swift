import GrepvineDistCore

/// The result of a read, without the value: a version, and whether the key had a value.
struct KeyState: Hashable {
    /// The version of the value or tombstone; `.zero` if there was neither.
    var version: Version
    var exists: Bool
}

/// A key and one of its states.
struct VersionedKey: Hashable {
    var key: Key
    var state: KeyState

    /// The encoded size in bytes.
    var size: Int { key.bytes.count + 19 }
}
