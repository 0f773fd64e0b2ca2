import GrepvineDistCore

/// The component that executes atomic commands and transactions with Paxos (decisions 0033 and
/// 0037). It proposes the commands for keys whose first owner is this node, forwards the others,
/// and resolves abandoned promises.
struct Operations {
    var lines: [Key: OperationLine] = [:]
    /// Keys whose queue may be able to start its next round.
    var ready: [Key] = []
    /// Number of commands that are queued or in a round on this node.
    var count = 0
    /// The transactions that this node coordinates, by ID.
    var programs: [UInt64: RunningProgram] = [:]
    var places = CommitPlaces()
    /// The abandoned transactions that this node is recovering, by commit record.
    var decisions: [CommitRecord.ID: Decision] = [:]
    /// Commands forwarded to other proposers, by the request ID of the `forward` message.
    var handed: [UInt64: HandedOperation] = [:]
    /// Maps the request ID of each outcome query in flight to its entry in `forwarded`.
    var inquiries: [UInt64: UInt64] = [:]
    var lostPieces = LostPieces()

    /// Whether any command or transaction is in flight, not counting blocked commands such as
    /// BLPOP.
    var isAnswering: Bool {
        count > 0 || !handed.isEmpty || programs.values.contains { !$0.isWaiting }
    }

    /// Recently received `forward` messages, remembered so that a duplicated frame is executed only
    /// once.
    private var received: Set<Source> = []
    private var receivedBefore: Set<Source> = []
    private var forgets = Instant.start

    private struct Source: Hashable {
        let peer: NodeID
        let number: UInt64
    }

    /// Records a forwarded command. Returns false if it is a duplicate.
    ///
    /// - Parameter window: How long a duplicate of a frame can be delayed.
    mutating func isNew(
        _ number: UInt64, from peer: NodeID, within span: Duration, now: Instant
    ) -> Bool {
        if forgets <= now {
            (receivedBefore, received) = (received, [])
            forgets = now + span
        }
        let source = Source(peer: peer, number: number)
        return !receivedBefore.contains(source) && received.insert(source).inserted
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
    var lowestBallot: HybridClock? {
        let ballots =
            lines.values.compactMap(\.round?.ballot) + programs.values.flatMap(\.ballots.values)
        return ballots.min()?.clock
    }
}

/// Allocates the numbers in the keys of commit records. Numbers are reused, so that deleted commit
/// records leave few tombstones.
struct CommitPlaces {
    private var free: [UInt32] = []
    private var next: UInt32 = 0

    mutating func take() -> UInt32 {
        if let place = free.popLast() { return place }
        next += 1
        return next
    }

    /// Returns a number to the pool. Call this only when no write of the transaction can still be
    /// applied.
    mutating func giveBack(_ place: UInt32) { free.append(place) }
}

/// Progress of completing a transaction whose coordinator appears to have failed.
struct Decision {
    /// Number of the transaction's writes that are still in flight.
    var open = 0
    /// Whether a write has failed in this attempt.
    var hasFailed = false
    /// The encoded commit record, used to delete it only if it is unchanged.
    var value: [UInt8] = []
}

/// An atomic command that is queued on the proposer for its key.
struct WaitingOperation {
    /// The recipient of a command's reply.
    enum Asker {
        case client(RequestID)
        /// Pipelined requests that were combined into one command, in order.
        case clients([RequestID])
        /// The node that forwarded the command, and its request ID.
        case peer(NodeID, UInt64)
        /// This node, which is reading a commit record to recover a transaction.
        case decision(CommitRecord.ID)
        /// This node, which is checking whether a collection still references suspected orphan
        /// chunks.
        case piecesOf(Key)
        /// No reply is needed, as when a key is rewritten to end a promise.
        case none
    }

    let operation: Operation
    let asker: Asker
    let deadline: Instant
}

/// The proposer's queue of atomic commands for one key. Commands that arrive during a Paxos round
/// are batched into the next: the key is read once, the commands are applied in order, and the
/// result is written once.
struct OperationLine {
    /// One Paxos round for a batch of commands.
    struct Round {
        let batch: [WaitingOperation]
        /// The round's ballot; nil for a read-only round, which needs no promise.
        let ballot: Version?
        var answers: [OperationReply] = []
        var pieces = PieceWork()
        var deadline: Instant { batch.map(\.deadline).max() ?? .start }
    }

    /// Maximum number of commands in one round.
    static let mostTogether = 256

    var waiting: [WaitingOperation] = []
    var round: Round?
    /// Whether the next round must use a ballot, because the previous round found that it has to
    /// write.
    var mustPromise = false
    /// The version of the chunked collection for which a round last found a chunk missing.
    var lackingPieces: Version?
    /// Number of consecutive rounds that were preempted; it determines the backoff.
    var defeats = 0
    var isResting = false
}

/// An atomic command that was forwarded to its proposer and awaits a reply.
struct HandedOperation {
    let operation: Operation
    let key: Key
    let asker: WaitingOperation.Asker
    let leader: NodeID
    let deadline: Instant
    /// This node's latest timestamp when it forwarded the command. The proposer's ballot is higher.
    let stamp: HybridClock
    /// The state of outcome recovery, set once the proposer is presumed to have failed.
    var inquiry: Inquiry?
    /// Whether the proposer rejected the command without applying it, so that it can be forwarded
    /// again.
    var isRefused = false
}
