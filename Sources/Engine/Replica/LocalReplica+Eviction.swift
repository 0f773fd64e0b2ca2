import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Who lets go of what (E1): the first owner of a partition that can be reached decides, and tells
/// the others. What it says is always safe to do: an owner that lets go of a version remembers it.
extension LocalReplica {

    /// Sends what the store has decided to the other owners of each key, a frame to each.
    mutating func tellDecisions(_ context: inout NodeContext) {
        guard store.hasDecisions else { return }
        var batches: [NodeID: [UInt8]] = [:]
        takeEvictionNotices().withUnsafeBytes { bytes in
            var rest = bytes
            while let (key, _, size) = EvictionNotice.first(of: rest) {
                for owner in context.topology?.owners(of: Slot(of: key.bytes).partition) ?? []
                where owner != context.id {
                    batches[owner, default: []] += rest.prefix(size)
                }
                rest = UnsafeRawBufferPointer(rebasing: rest[size...])
            }
        }
        for (owner, batch) in batches.sorted(by: { $0.key < $1.key }) {
            context.sendDecisions(batch, to: owner)
        }
    }

    /// Another owner let go of these versions, one `EvictionNotice` after the other; false when the
    /// bytes are none, and then those before are done.
    mutating func onLetGo(
        _ body: UnsafeRawBufferPointer, from peer: NodeID, _ context: inout NodeContext
    ) -> Bool {
        var rest = body
        while !rest.isEmpty {
            guard let (key, version, size) = EvictionNotice.first(of: rest) else { return false }
            let partition = Slot(of: key.bytes).partition
            if context.isOwner(of: partition),
                context.topology?.isOwner(peer, of: partition) == true,
                context.clock.observe(version.clock, at: context.now.wall)
            {
                let hash = store.hash(of: key, partition: partition)
                evict(key, hash, upTo: version)
            }
            rest = UnsafeRawBufferPointer(rebasing: rest[size...])
        }
        return true
    }
}

/// `letGo`: versions that the sender has evicted, one `EvictionNotice` after the other.
enum LetGoMessage: PeerMessage {
    static let kind = PeerKind.letGo

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onLetGo(body, from: envelope.sender, &node.context)
    }
}

extension NodeContext {
    /// An owner that cannot be reached now finds out by comparing.
    mutating func sendDecisions(_ decisions: [UInt8], to owner: NodeID) {
        guard !decisions.isEmpty else { return }
        _ = send(.letGo, nextID(), decisions, to: owner)
    }
}
