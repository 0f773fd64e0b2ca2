import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The owner from which a read expects its value.
enum ValueSource {
    /// This node if it is an owner, and otherwise the one that answers soonest.
    case nearest
    /// The partition's holder. The length is known if this node has the value's witness.
    case holder(length: Int?)

    var knownLength: Int? { if case .holder(let length) = self { length } else { nil } }
}

extension LocalReplica {
    /// A node that is not an owner concludes from its own witnesses that the cache is full.
    @inline(__always)
    func valueSource(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, for access: StringAccess = .value,
        _ context: NodeContext
    ) -> ValueSource {
        guard store.hasWitnesses else { return .nearest }
        guard context.isOwner(of: hash.partition) else { return .holder(length: nil) }
        guard access != .header else { return .nearest }
        return store.witness(of: key, hash).map { .holder(length: $0.valueLength) } ?? .nearest
    }

    /// Returns the outcome that a read of the key has if a quorum agrees with this replica; nil if
    /// this replica does not count towards a quorum, or lacks the value.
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
            case .value, .witness:
                guard let record, record.isLive(at: context.now.wall),
                    !(record.isWitness && withValue)
                else { return nil }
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
