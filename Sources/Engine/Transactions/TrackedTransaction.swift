import GrepvineDataTypes
import GrepvineDistCore

/// The keys that a tracking Redis client's transaction has read and written.
struct TrackedTransaction {
    let session: UInt64
    let succeeded: Bool
    /// The values that were read, if the client caches the reply.
    private(set) var reads: [(key: VersionedKey, value: StoredValue?)] = []
    let writes: [Record]

    init(_ run: RunningTransaction, succeeded: Bool) {
        (session, self.succeeded) = (run.request.session, succeeded)
        writes = run.records.filter { !InternalKey.contains($0.key.bytes) }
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
