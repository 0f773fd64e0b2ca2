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
        session = run.request.session
        self.succeeded = succeeded
        writes = run.changes?.writes.records ?? []
        guard succeeded, run.transaction.tracking == .readsAndWrites else { return }
        for slot in run.attempt.slots.sorted(by: { $0.key < $1.key }) {
            let state = KeyState(version: slot.storedVersion, exists: slot.value != nil)
            reads.append((VersionedKey(key: slot.key, state: state), slot.value))
        }
    }
}
