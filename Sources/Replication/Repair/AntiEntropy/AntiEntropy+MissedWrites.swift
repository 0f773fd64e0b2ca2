import GrepvineDistCore

/// Reports that `owner` has missed writes in the given partitions. A coordinator sends it to that
/// owner and, for partitions that the coordinator does not own, to the other owners.
package struct ReplicaBehindMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.behind

    var owner: NodeID
    var partitions: PartitionSet

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 144)
        body.write(owner)
        partitions.write(to: &body)
        return body.bytes
    }

    init(_ owner: NodeID, _ partitions: PartitionSet) {
        self.owner = owner
        self.partitions = partitions
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let owner = reader.readNodeID(),
            let partitions = PartitionSet(reading: &reader)
        else { return nil }
        self.init(owner, partitions)
    }
}

/// Handling of owners that missed writes. A coordinator that does not own a partition cannot repair
/// it, so it notifies the other owners (rule H1).
extension AntiEntropy {
    /// Notifies the other owners of a partition that one owner has missed writes in it, for each
    /// case listed in `unreportedLag`. Reports that could not be sent to any owner are kept for the
    /// next call.
    package mutating func reportLaggingOwners(_ context: inout NodeContext) {
        for lagging in unreportedLag.keys.sorted() {
            var recipients: [NodeID: PartitionSet] = [:]
            for partition in unreportedLag[lagging]?.elements ?? [] {
                let owners = context.topology?.owners(of: partition) ?? []
                guard owners.contains(lagging), owners.count > 1 else {
                    unreportedLag[lagging]?.remove(partition)
                    continue
                }
                for owner in owners where owner != lagging {
                    recipients[owner, default: PartitionSet()].insert(partition)
                }
            }
            for owner in recipients.keys.sorted() {
                guard let partitions = recipients[owner] else { continue }
                if context.send(ReplicaBehindMessage(lagging, partitions), 0, to: owner) {
                    unreportedLag[lagging]?.subtract(partitions)
                }
            }
            if unreportedLag[lagging]?.isEmpty == true { unreportedLag[lagging] = nil }
        }
    }

    /// Triggers comparisons, with exponential backoff, while this replica may have missed writes.
    package mutating func catchUp(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard replica.partitions.takeDueComparison(now: context.now.instant) else { return }
        compareNow(&context)
    }

    package mutating func handleBehind(
        _ message: ReplicaBehindMessage, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard message.owner != context.id else {
            for partition in message.partitions.elements where context.isOwner(of: partition) {
                replica.markBehind(partition, context)
            }
            return replica.partitions.compareSoon()
        }
        for partition in message.partitions.elements
        where context.isOwner(of: partition)
            && context.topology?.isOwner(message.owner, of: partition) == true
        {
            markDirty(partition, at: message.owner, &context)
        }
    }
}
