package import GrepvineDistCore

/// The result of a read, without the value: a version, and whether the key had a value.
package struct KeyState: Hashable {
    /// The version of the value or tombstone; `.zero` if there was neither.
    package var version: GrepvineVersion
    package var exists: Bool

    package init(version: GrepvineVersion, exists: Bool) {
        (self.version, self.exists) = (version, exists)
    }
}

/// A key and one of its states.
package struct VersionedKey: Hashable {
    package var key: GrepvineKey
    package var state: KeyState
    /// In a registration for blocked clients, when the first of them began to wait.
    package var waitingSince: GrepvineTime?

    package init(key: GrepvineKey, state: KeyState) { (self.key, self.state) = (key, state) }

    /// The encoded size in bytes.
    package var size: Int { key.bytes.count + (waitingSince == nil ? 19 : 27) }
}
