package import GrepvineDistCore

/// A keyring change together with the secret key that it adds, if any. The command line encrypts it
/// into a `KeyringEnvelope`.
package struct KeyringChangePayload: Hashable, Sendable {
    package var change: KeyringChange
    /// The secret key to add; nil for other changes.
    package var addedKey: GrepvineSecretKey?

    package init(_ change: KeyringChange, adding key: GrepvineSecretKey? = nil) {
        self.change = change
        addedKey = key
    }

    package var encoded: [UInt8] {
        let (kind, id): (UInt8, KeyID) =
            switch change.operation {
            case .add(let id): (1, id)
            case .use(let id): (2, id)
            case .remove(let id): (3, id)
            }
        let version = change.expectedVersion
        var writer = ByteWriter(capacity: 64)
        writer.write(case: kind, change.isForced, version.number, version.tag, id.rawValue)
        writer.write(raw: addedKey?.bytes ?? [])
        return writer.bytes
    }

    package init?(_ content: ArraySlice<UInt8>) {
        var reader = ByteReader(content)
        guard let kind = reader.readUInt8(), let isForced = reader.readUInt8(), isForced <= 1,
            let number = reader.readUInt64(), let tag = reader.readUInt64(),
            let keyID = reader.readUInt32(), let rest = reader.read(count: reader.remaining)
        else { return nil }
        let id = KeyID(rawValue: keyID)
        let operation: KeyringChange.Operation
        switch (kind, rest.isEmpty) {
        case (1, false):
            guard let key = GrepvineSecretKey(rest), key.id == id else { return nil }
            addedKey = key
            operation = .add(id)
        case (2, true): operation = .use(id)
        case (3, true): operation = .remove(id)
        default: return nil
        }
        change = KeyringChange(
            operation, expectedVersion: KeyringMetadata.Version(number: number, tag: tag),
            isForced: isForced == 1)
    }
}

/// A keyring together with its secret keys, as exchanged between nodes and persisted on disk.
package struct KeyringMaterial: Hashable, Sendable {
    package let ring: KeyringMetadata
    /// The secret keys, in the order of `ring.keys`.
    package let keys: [GrepvineSecretKey]

    /// Returns nil unless the IDs of `keys` equal `ring.keys`, in order.
    package init?(_ ring: KeyringMetadata, _ keys: [GrepvineSecretKey]) {
        guard ring.keys == keys.map(\.id) else { return nil }
        self.ring = ring
        self.keys = keys
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(capacity: 128)
        writer.write(ring.version.number)
        writer.write(ring.primary.rawValue)
        for key in keys { writer.write(raw: key.bytes) }
        return writer.bytes
    }

    package init?(_ content: ArraySlice<UInt8>) {
        var reader = ByteReader(content)
        guard let number = reader.readUInt64(),
            let primary = reader.readUInt32().map(KeyID.init(rawValue:))
        else { return nil }
        var keys: [GrepvineSecretKey] = []
        while let key = reader.read(count: GrepvineSecretKey.size).flatMap({ GrepvineSecretKey($0) }
        ) {
            keys.append(key)
        }
        guard reader.remaining == 0,
            let ring = KeyringMetadata(number: number, keys: keys.map(\.id), primary: primary)
        else { return nil }
        self.init(ring, keys)
    }
}
