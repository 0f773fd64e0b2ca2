package import GrepvineDataTypes
package import GrepvineDistCore

/// The keys that a tracking Redis client's transaction has read and written.
package struct TrackedTransaction {
    package let session: UInt64
    package let succeeded: Bool
    /// The values that were read, if the client caches the reply.
    package private(set) var reads: [(key: VersionedKey, value: StoredValue?)] = []
    package let writes: [Record]

    init(_ run: RunningTransaction, succeeded: Bool) {
        (session, self.succeeded) = (run.request.session, succeeded)
        writes = run.writes.records
        guard succeeded, run.transaction.tracking == .readsAndWrites else { return }
        for key in run.versions.keys.sorted() where !InternalKey.contains(key.bytes) {
            let value = run.values[key] ?? nil
            // Applying the encoding of WATCH again restores the version of a tombstone.
            let version = run.versions[key]?.watched(hasValue: value != nil) ?? .zero
            let state = KeyState(version: version, exists: value != nil)
            reads.append((VersionedKey(key: key, state: state), value))
        }
    }
}
