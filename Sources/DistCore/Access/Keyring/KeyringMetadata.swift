/// The cluster's gossip encryption keys, one of which is the primary (rule S6). The keyring holds
/// only key IDs, so it cannot leak key material.
///
/// The cluster has a single keyring, which is replaced atomically. The higher version always wins,
/// so a node that was down can catch up from any peer.
package struct KeyringMetadata: Hashable, Sendable {
    /// Maximum number of keys. A rotation needs two; the third lets an operator start the next
    /// rotation early.
    package static let capacity = 3
    private static let maxNumber: UInt64 = 1 << 62

    /// A totally ordered keyring version. Keyrings with equal versions have equal contents.
    package struct Version: Hashable, Comparable, Sendable {
        /// How often the keyring has changed; 0 for the keys from the configuration.
        package let number: UInt64
        /// Hash of the keyring's contents, which breaks ties between concurrent changes.
        package let tag: UInt64

        package init(number: UInt64, tag: UInt64) {
            self.number = number
            self.tag = tag
        }

        package static func < (left: Version, right: Version) -> Bool {
            (left.number, left.tag) < (right.number, right.tag)
        }
    }

    package let version: Version
    /// The key IDs in the order of addition: distinct and never empty.
    package let keys: [KeyID]
    /// The key that encrypts outgoing gossip.
    package let primary: KeyID

    /// Returns nil unless there are one to three distinct keys, `primary` is one of them, and
    /// `number` is at most 2⁶².
    package init?(number: UInt64, keys: [KeyID], primary: KeyID) {
        guard (1...Self.capacity).contains(keys.count), Set(keys).count == keys.count,
            keys.contains(primary), number <= Self.maxNumber
        else { return nil }
        let tag = keys.reduce(
            FastHash.fold(number ^ 0x9e37_79b9_7f4a_7c15, UInt64(primary.rawValue))
        ) {
            FastHash.fold($0 ^ 0xd1b5_4a32_d192_ed03, UInt64($1.rawValue) ^ 0xe703_7ed1_a0b4_28db)
        }
        version = Version(number: number, tag: tag)
        self.keys = keys
        self.primary = primary
    }
}

/// One step of a key rotation: add the new key, make it the primary, or remove the old key.
package struct KeyringChange: Hashable, Sendable {
    /// The kind of change. `use` makes the key the primary.
    package enum Operation: Hashable, Sendable {
        case add(KeyID)
        case use(KeyID)
        case remove(KeyID)
    }

    package var operation: Operation
    /// The keyring version that the operator saw. The change is rejected on any other version,
    /// which prevents replay attacks.
    package var expectedVersion: KeyringMetadata.Version
    /// Whether to apply the change even if some members have not confirmed the current keyring.
    package var isForced: Bool

    package init(
        _ operation: Operation, expectedVersion: KeyringMetadata.Version, isForced: Bool = false
    ) {
        self.operation = operation
        self.expectedVersion = expectedVersion
        self.isForced = isForced
    }
}

/// The reason that a keyring change was rejected.
package enum KeyringChangeError: Error, Hashable, Sendable {
    case versionMismatch
    case full
    /// The version number is at its limit, which only a damaged or forged keyring reaches.
    case versionExhausted
    case noSuchKey(KeyID)
    case isPrimary(KeyID)
    /// The named members have not confirmed the current keyring version.
    case unconfirmed([String])
}

extension KeyringMetadata {
    /// Returns the keyring after `change`, or the same keyring if the change has no effect.
    ///
    /// - Parameter unconfirmed: names of members not known to hold the current version. They could
    ///   not decrypt gossip under a key that they lack, so changing the primary or removing a key
    ///   is rejected unless this list is empty or the change is forced.
    package func changed(
        by change: KeyringChange, unconfirmed: [String]
    ) throws(KeyringChangeError) -> KeyringMetadata {
        guard change.expectedVersion == version else { throw .versionMismatch }
        switch change.operation {
        case .add(let key):
            if keys.contains(key) { return self }
            guard keys.count < Self.capacity else { throw .full }
            return try next(keys + [key], primary)
        case .use(let key):
            guard keys.contains(key) else { throw .noSuchKey(key) }
            if key == primary { return self }
            guard unconfirmed.isEmpty || change.isForced else { throw .unconfirmed(unconfirmed) }
            return try next(keys, key)
        case .remove(let key):
            guard keys.contains(key) else { throw .noSuchKey(key) }
            guard key != primary else { throw .isPrimary(key) }
            guard unconfirmed.isEmpty || change.isForced else { throw .unconfirmed(unconfirmed) }
            return try next(keys.filter { $0 != key }, primary)
        }
    }

    private func next(_ keys: [KeyID], _ primary: KeyID) throws(KeyringChangeError) -> Self {
        guard version.number < Self.maxNumber else { throw .versionExhausted }
        guard let ring = KeyringMetadata(number: version.number + 1, keys: keys, primary: primary)
        else {
            preconditionFailure("invalid keyring: keys \(keys), primary \(primary)")
        }
        return ring
    }

    /// Returns a key that is also in `other`: the primary if possible, otherwise the newest.
    package func sharedKey(with other: [KeyID]) -> KeyID? {
        other.contains(primary) ? primary : keys.last { other.contains($0) }
    }
}

extension KeyringMetadata: Codable {
    /// The encoded form, from which the tag of the version follows.
    private struct Fields: Codable {
        let version: UInt64
        let primary: KeyID
        let keys: [KeyID]
    }

    package init(from decoder: any Decoder) throws {
        self = try decoder.decode(Fields.self) {
            Self(number: $0.version, keys: $0.keys, primary: $0.primary)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        try Fields(version: version.number, primary: primary, keys: keys).encode(to: encoder)
    }
}
