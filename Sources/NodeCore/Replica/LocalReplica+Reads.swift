import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

extension LocalReplica {
    /// Returns the outcome that a read of the key has if a quorum agrees with this replica; nil if
    /// this replica does not count towards a quorum.
    ///
    /// - Parameter withValue: If false, an empty string stands in for the value.
    func localCopy(
        of key: GrepvineKey, _ hash: KeyHash, withValue: Bool = true, _ context: NodeContext
    ) -> ReadCoordinator.Outcome? {
        guard context.isOwner(of: hash.partition) else { return nil }
        return key.bytes.withUnsafeBytes { bytes -> ReadCoordinator.Outcome? in
            let record = withValue ? load(bytes, hash, context) : store.access(bytes, hash)
            let reply = readReply(bytes, record, hash.partition, context)
            guard !reply.isRecovering else { return nil }
            switch reply.state {
            case .absent: return .absent
            case .tombstone: return .tombstone(reply.version)
            case .expired: return .expired(reply.version)
            case .evicted: return .evicted(reply.version)
            case .value:
                guard let record, record.isLive(at: context.now.wall) else { return nil }
                return .value(
                    Record(
                        key: key, version: reply.version, expiry: record.expiry,
                        contentType: withValue ? record.contentType : .bytes,
                        value: withValue ? Array(record.value) : [],
                        stamp: withValue ? record.stamp : 0
                    ))
            }
        }
    }
}
