package import GrepvineDistCore

/// The result of a read, without the value: a version, and whether the key had a value.
package struct KeyState: Hashable {
    /// The version of the value or tombstone; `.zero` if there was neither.
    package var version: GrepvineVersion
    package var exists: Bool

    package init(version: GrepvineVersion, exists: Bool) {
        self.version = version
        self.exists = exists
    }
}

/// A key and one of its states.
package struct VersionedKey: Hashable {
    package var key: GrepvineKey
    package var state: KeyState
    /// In a registration for blocked clients, when the first of them began to wait.
    package var waitingSince: GrepvineTime?

    package init(key: GrepvineKey, state: KeyState) {
        self.key = key
        self.state = state
    }

    /// The encoded size in bytes.
    package var size: Int { key.bytes.count + (waitingSince == nil ? 20 : 28) }
}

extension VersionedKey: WireValue {
    package var isValid: Bool { GrepvineKey.isReadable(key.bytes) }

    package func write(to body: inout ByteWriter) {
        key.write(to: &body)
        state.version.write(to: &body)
        state.exists.write(to: &body)
        waitingSince.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var key = try Self(
            key: body.read(), state: KeyState(version: body.read(), exists: body.read()))
        key.waitingSince = try body.read()
        return key
    }
}
