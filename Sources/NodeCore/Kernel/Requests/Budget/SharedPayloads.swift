package import GrepvineDistCore

/// The large payloads that several receivers are waiting for, each of which is counted once.
package final class SharedPayloads {
    /// A version of a key.
    package struct RecordID: Hashable {
        private let key: GrepvineKey
        private let version: GrepvineVersion

        package init(_ key: GrepvineKey, _ version: GrepvineVersion) {
            self.key = key
            self.version = version
        }
    }

    private struct Reference { weak var payload: Payload? }

    /// Bytes that count towards the `MemoryBudget` until the last reference to them is released.
    package final class Payload {
        package let bytes: [UInt8]
        package private(set) lazy var isText: Bool = String(validating: bytes, as: UTF8.self) != nil
        /// The record whose value the bytes are, if any.
        fileprivate var record: Record?
        private let owner: SharedPayloads

        fileprivate init(_ bytes: [UInt8], owner: SharedPayloads) {
            self.bytes = bytes
            self.owner = owner
            owner.size += bytes.count
        }

        deinit {
            owner.size -= bytes.count
            if let record { owner.values[RecordID(record.key, record.version)] = nil }
        }
    }

    /// The total size in bytes.
    package private(set) var size = 0
    private weak var latest: Payload?
    private var values: [RecordID: Reference] = [:]

    /// Returns a record whose value is being shared, unless it has expired.
    package func record(_ key: GrepvineKey, _ version: GrepvineVersion, at now: GrepvineTime)
        -> Record?
    {
        guard let record = values[RecordID(key, version)]?.payload?.record else { return nil }
        if let expiry = record.expiry, expiry <= now { return nil }
        return record
    }

    /// Returns the one payload that holds the value of this version of the key.
    package func share(valueOf record: Record) -> Payload {
        let id = RecordID(record.key, record.version)
        if let payload = values[id]?.payload { return payload }
        let payload = Payload(record.value, owner: self)
        payload.record = record
        values[id] = Reference(payload: payload)
        return payload
    }

    /// Returns a payload with the bytes, which is that of the previous call if they are equal.
    package func share(_ bytes: [UInt8]) -> Payload {
        // Copies of one array compare equal in constant time.
        if let latest, latest.bytes == bytes { return latest }
        let payload = Payload(bytes, owner: self)
        latest = payload
        return payload
    }
}
