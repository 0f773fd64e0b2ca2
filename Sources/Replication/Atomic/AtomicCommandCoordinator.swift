import GrepvineDataTypes
package import GrepvineDistCore

/// The component that executes atomic commands and transactions with Paxos (design decisions 0033
/// and 0037). It proposes the commands for keys whose first owner is this node, forwards the
/// others, and resolves abandoned promises.
package struct AtomicCommandCoordinator {
    package var queues: CommandQueues
    /// Number of commands that are queued or in a round on this node.
    package var count = 0
    /// The transactions that this node coordinates, by ID.
    package var transactions: [UInt64: RunningTransaction] = [:]
    package var transactionQueue = TransactionQueue()
    var spaceReservations = SpaceReservations()
    var commitIDs = CommitIDPool()
    /// The large transactions and Paxos rounds of any node that have reported progress, and are not
    /// recovered before the deadline.
    package var activeTransactions: [CommitRecord.ID: (coordinator: NodeID, deadline: Instant)] =
        [:]
    /// The abandoned transactions that this node is recovering, by commit record.
    var transactionRecoveries: [CommitRecord.ID: TransactionRecovery] = [:]
    package var forwarded = ForwardedCommands()
    /// Maps the request ID of each query in flight that asks replicas whether a forwarded command
    /// was applied to that command's key in `forwarded`.
    var outcomeQueries: [UInt64: UInt64] = [:]
    /// When commands may next be taken from a silent proposer early. A slow command silences each
    /// of its proposers, and would otherwise move between them until its deadline.
    var nextEarlyRecovery = Instant.start
    var orphanChunks = OrphanChunkCollector()
    package var pinnedChunks = PinnedCollectionChunks()
    /// The memory in bytes that rounds hold for the local copies with which they have started.
    var localCopyBytes = 0
    /// A buffer that is reused for each item of a batch frame.
    var scratch = ByteWriter()

    /// - Parameter seed: The seed for hashing keys.
    package init(seed: UInt64) { queues = CommandQueues(seed: seed) }

    /// Whether any command or transaction is in flight, not counting blocked commands such as
    /// BLPOP.
    package var hasRequestsInFlight: Bool {
        count > 0 || !forwarded.isEmpty || transactions.values.contains { !$0.isBlocked }
    }

    package var nextWake: Instant { forwarded.nextCheck }

    /// The first request ID of each recent frame with forwarded commands, remembered so that a
    /// duplicated frame is executed only once.
    private var received: Set<MessageID> = []
    private var receivedBefore: Set<MessageID> = []
    private var nextRotation = Instant.start

    private struct MessageID: Hashable {
        let peer: NodeID
        let requestID: UInt64
    }

    /// Records a frame with forwarded commands. Returns false if it is a duplicate.
    mutating func isNew(
        frame requestID: UInt64, from peer: NodeID, _ context: borrowing NodeContext
    ) -> Bool {
        let now = context.now.instant
        if nextRotation <= now {
            (receivedBefore, received) = (received, [])
            // A duplicate of a frame is not delayed for longer than this.
            nextRotation = now + context.timeouts.operation * 2
        }
        let messageID = MessageID(peer: peer, requestID: requestID)
        return !receivedBefore.contains(messageID) && received.insert(messageID).inserted
    }

    private var lastTime: (wall: WallTime, microseconds: Int64) = (WallTime(milliseconds: 0), 0)

    /// Returns a synthetic microsecond count, up to 999, that orders commands within one
    /// millisecond.
    mutating func microseconds(at wall: WallTime) -> Int64 {
        lastTime = wall == lastTime.wall ? (wall, min(999, lastTime.microseconds + 1)) : (wall, 0)
        return lastTime.microseconds
    }

    /// The lowest ballot in use, which is a lower bound on the timestamps that this node's commands
    /// and transactions may still write.
    package var lowestBallot: HybridTimestamp? {
        let ballots =
            queues.all.compactMap(\.round?.ballot)
            + transactions.values.flatMap(\.ballots.values)
        return ballots.min()?.clock
    }
}

/// Allocates the number that forms part of the key of a transaction's commit record. Numbers are
/// reused, so that deleted commit records leave few tombstones.
struct CommitIDPool {
    private var free: [UInt32] = []
    private var next: UInt32 = 0

    mutating func allocate() -> UInt32 {
        if let id = free.popLast() { return id }
        next += 1
        return next
    }

    /// Returns a number to the pool. Call this only when no write of the transaction can still be
    /// applied.
    mutating func release(_ id: UInt32) { free.append(id) }
}

/// Progress of completing a transaction whose coordinator appears to have failed.
struct TransactionRecovery {
    /// Number of the transaction's writes that are still in flight.
    var outstanding = 0
    /// Whether a write has failed in this attempt.
    var hasFailed = false
    /// The encoded commit record, used to delete it only if it is unchanged.
    var value: [UInt8] = []
    var unwritten: ArraySlice<Record> = []
    /// The keys of the commit record's parts, and those that have not been read yet.
    var parts: [Key] = []
    var unreadParts: ArraySlice<Key> = []
}

/// An atomic command that is queued on the proposer for its key.
package struct QueuedCommand {
    /// The recipient of a command's reply.
    package enum Requester {
        case client(RequestID)
        /// Pipelined requests that were combined into one command, in order.
        case clients([RequestID])
        /// The node that forwarded the command, and its request ID.
        case peer(NodeID, UInt64)
        /// This node, which is reading a commit record to recover a transaction.
        case transactionRecovery(CommitRecord.ID)
        /// This node, which is checking whether a collection still references suspected orphan
        /// chunks.
        case orphanCheck(Key)
        /// A client's request to change an expiry, which expects a write receipt.
        indirect case expiryChange(AtomicExpiryChange, deadline: Instant)
        /// A request for a system record, which expects an entry or a write receipt.
        indirect case systemRecord(SystemRecordRequest, RequestID)
        /// A client's command on the lease record of a key. The reply has no version, because the
        /// connection's next read of the key would require at least that version (rule R4).
        case computeLease(RequestID)
        /// Nothing waits for the reply, as when a key is rewritten only to end an abandoned Paxos
        /// promise.
        case none
    }

    let command: AtomicCommand
    let requester: Requester
    let deadline: Instant
    /// The epoch in which a peer forwarded the command; nil for other commands.
    var forwardedIn: UInt64?
    /// Whether the command arrived in a `forwardBatch`, whose sender can decode a `CompactReply`.
    var isFromBatch = false

    /// Whether the key's owners have changed since the command was forwarded. The forwarding node
    /// may have revoked the command on the earlier owners only, so it must not run (rule C6). A
    /// key's only owner also rejects a command from a later epoch, because no other replica would
    /// check its write against the owners of that epoch.
    func isMisrouted(in partition: Partition, _ context: borrowing NodeContext) -> Bool {
        guard let forwardedIn, forwardedIn != context.epoch, command.mayWrite else { return false }
        guard forwardedIn < context.epoch else {
            return context.topology?.owners(of: partition).count == 1
        }
        return forwardedIn < context.topology?.changedAt(partition) ?? 0
    }
}
