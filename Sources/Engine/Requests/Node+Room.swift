package import GrepvineDistCore
import GrepvineStorage

/// What lets front ends wait for their turn instead of being refused what is legal: they begin a
/// request only while there is room for it, and no faster than their client takes the answers.
extension Node {
    /// Whether clients may begin more. Below the bounds of requests and of what waits for one peer,
    /// because what is begun now grows before it ends (W6).
    package var hasRoom: Bool {
        let limits = context.limits
        let pending = reads.count + writes.count + operations.count
        let read =
            reads.bytesHeld + context.replies.pendingBytes(hasEffects: !context.effects.isEmpty)
        let written =
            writes.single.unansweredBytes + writes.ordinary.bytes + context.replies.order.bytes
        return pending < limits.pendingOperations / 2 && read < limits.pendingBytes / 4
            && written < limits.outboxBytes / 2
    }

    /// Bytes that a read of the key will bring, as far as this node can tell: others may have a
    /// newer value, and of keys that it does not own it guesses. While all values are short, none
    /// is looked up: the bounds on the number of requests are enough for those.
    package func expectedBytes(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Int {
        if !replica.store.hasLongRecords, context.isOwner(of: hash.partition) { return 0 }
        if let record = replica.store.find(key, hash) { return record.valueLength }
        return context.isOwner(of: hash.partition) ? 0 : max(reads.usualValue, Self.leastForeign)
    }

    /// Estimated bytes that a read will return, for a key that has not been hashed yet.
    package func expectedBytes(_ key: UnsafeRawBufferPointer) -> Int {
        expectedBytes(key, replica.store.hash(of: key, partition: Slot(of: key.bytes).partition))
    }

    /// Whether a request of the connection about this key would begin at once, because nothing that
    /// it asked about the key before is under way.
    package func isFree(_ key: UnsafeRawBufferPointer, for session: UInt64) -> Bool {
        context.replies.order.isFree(KeyOrder.line(of: session, key.bytes))
    }

    /// Bytes that a request will hold until it is answered; nil for those that touch no value.
    package func expectedBytes(_ request: Request) -> Int? {
        switch request {
        case .set(_, let value, _, _, _, _): value.count
        case .operate(_, let command) where command.isCollectionRead:
            command.size + CollectionRead.maxPageSize
        case .operate(let key, let operation):
            operation.size + key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .get(let key, _, _), .delete(let key, _, _), .expire(let key, _, _):
            key.bytes.withUnsafeBytes { expectedBytes($0) }
        default: nil
        }
    }

    /// A client waits for few enough values of other owners that they may send them, were they
    /// suddenly as long as they can be.
    private static let leastForeign = 128 << 10
}
