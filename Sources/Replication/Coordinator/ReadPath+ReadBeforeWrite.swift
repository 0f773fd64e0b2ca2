import GrepvineDataTypes
import GrepvineDistCore

/// The write step of requests that read the key first: deletes and expiry changes.
extension ReadPath {
    /// Writes a tombstone, even if the read found no value. An earlier write that timed out may
    /// still be in flight, or be stored on a replica that was not read, and must not appear after
    /// the delete.
    mutating func delete(
        _ key: Key, existed: Bool, _ versionChoice: Mutation.VersionChoice, level: Consistency,
        _ id: RequestID, until deadline: Instant, _ context: inout NodeContext
    ) {
        var purpose = PendingWrite.Purpose.client(id, existed: existed)
        if case .reusing = versionChoice { purpose = .retry(id, existed: existed) }
        let mutation = Mutation(key: key, kind: .tombstone, versionChoice: versionChoice)
        context.events.append(.mutate(mutation, level: level, purpose, deadline: deadline))
    }

    /// Chooses the version for a write that follows `read`: above the highest version that a quorum
    /// returned. A read at ONE has no quorum, so the write then relies on the clock. At
    /// LOCAL_QUORUM the write is ordered after those of its own zone only.
    func versionChoice(after read: PendingRead, _ context: borrowing NodeContext)
        -> Mutation.VersionChoice
    {
        read.coordinator.level == .one ? .now : .above(read.coordinator.highestVersion)
    }

    /// Rewrites the value with a new expiry, under a version immediately above the one that was
    /// read. In a cluster, two cases need an atomic command instead: a chunked collection, whose
    /// chunks may be deleted meanwhile, and eviction, which requires a version from the clock.
    mutating func expire(
        _ read: PendingRead, _ outcome: ReadCoordinator.Outcome, _ change: ExpiryChange,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard case .value(let record) = outcome else {
            let owners = read.coordinator.owners.count
            let receipt = WriteReceipt(version: .zero, acks: owners, owners: owners, existed: false)
            return context.reply(.written(receipt), to: change.request)
        }
        var value = StoredValue(record)
        if change.expiration == .never, value.expiry == nil {
            let owners = read.coordinator.owners.count
            return context.reply(
                .written(WriteReceipt(version: .zero, acks: owners, owners: owners)),
                to: change.request)
        }
        if !context.isSoleOwner,
            record.contentType.isChunked || replica.isAffectedByEviction(context)
        {
            let atomic = AtomicExpiryChange(change: change, key: read.key, seen: record.version)
            return context.events.append(.changeExpiry(atomic, deadline: read.deadline))
        }
        var mutation = Mutation(
            key: read.key, contentType: record.contentType, value: record.value,
            versionChoice: .successorOf(record.version), admission: .removal, expiryChange: change)
        switch change.expiration {
        case .never: break
        case .keep: mutation.expiry = record.expiry
        case .at(let time): mutation.expiry = time
        case .after(let time): mutation.ttl = time
        }
        // The record of a hash can expire with its fields, before the key's own expiry.
        if record.contentType == .hash, change.expiration != .keep {
            value.expiry = mutation.ttl.take().map { context.now.wall + $0 } ?? mutation.expiry
            (mutation.value, mutation.expiry) = value.recordContents
        }
        context.events.append(
            .mutate(
                mutation, level: change.level, .client(change.request, existed: true),
                deadline: read.deadline))
    }
}
