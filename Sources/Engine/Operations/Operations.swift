import GrepvineDistCore

/// What a node has to do with operations (C1, C2): as an owner it promises, as the first owner of a
/// key it leads, and what others lead it hands on.
struct Operations {
    var lines: [Key: OperationLine] = [:]
    /// Lines whose next round may begin.
    var ready: [Key] = []
    /// Operations that wait in lines or are under way.
    var count = 0
    /// What works on several keys.
    var programs: [UInt64: RunningProgram] = [:]
    var places = CommitPlaces()
    /// What other nodes' programs had decided and did not write, as far as this node sees to it.
    var decisions: [CommitRecord.ID: Decision] = [:]
    /// Operations that other owners lead, by the number of the frame that took them there.
    var handed: [UInt64: HandedOperation] = [:]
    /// The numbers of those whose leader was lost, by that of the question that owners answer.
    var inquiries: [UInt64: UInt64] = [:]
    var lostPieces = LostPieces()

    /// Somebody waits for an operation or a program, and for nothing else.
    var isAnswering: Bool {
        count > 0 || !handed.isEmpty || programs.values.contains { !$0.isWaiting }
    }

    /// Operations that came from other nodes lately: a frame that comes twice counts once.
    private var received: Set<Source> = []
    private var receivedBefore: Set<Source> = []
    private var forgets = Instant.start

    private struct Source: Hashable {
        let peer: NodeID
        let number: UInt64
    }

    /// False for an operation that has come before.
    ///
    /// - Parameter span: how long a copy of a frame may be on its way.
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

    /// Tells operations of the same millisecond apart.
    mutating func microseconds(at wall: WallTime) -> Int64 {
        lastTime = wall == lastTime.wall ? (wall, min(999, lastTime.microseconds + 1)) : (wall, 0)
        return lastTime.microseconds
    }

    /// Below every write that an operation of this node may still make.
    var lowestBallot: HybridClock? {
        let ballots =
            lines.values.compactMap(\.round?.ballot) + programs.values.flatMap(\.ballots.values)
        return ballots.min()?.clock
    }
}

/// Numbers for the commit records of running programs. They are used again, so that what deletes
/// such a record leaves few tombstones.
struct CommitPlaces {
    private var free: [UInt32] = []
    private var next: UInt32 = 0

    mutating func take() -> UInt32 {
        if let place = free.popLast() { return place }
        next += 1
        return next
    }

    /// Only when nothing of the program may still take effect.
    mutating func giveBack(_ place: UInt32) { free.append(place) }
}

/// A program of a node that seems to be gone.
struct Decision {
    /// How many of the program's keys have not been written yet.
    var open = 0
    /// Some could not be written now.
    var hasFailed = false
    /// The value under the key of its commit record.
    var value: [UInt8] = []
}

/// An operation that waits for its turn at the node that leads those on its key.
struct WaitingOperation {
    enum Asker {
        case client(RequestID)
        /// Each has asked for one of the operations that are done in one step.
        case clients([RequestID])
        /// The node that handed it on, and the number of its frame.
        case peer(NodeID, UInt64)
        /// This node, which wants to know what a program has decided.
        case decision(CommitRecord.ID)
        /// This node, which has found pieces that the list does not seem to have any more.
        case piecesOf(Key)
        /// Nobody: a promise is to end.
        case none
    }

    let operation: Operation
    let asker: Asker
    let deadline: Instant
}

/// The operations on one key. Those that have gathered while others were under way are done
/// together: read once, applied one after the other, written once.
struct OperationLine {
    struct Round {
        let batch: [WaitingOperation]
        /// Nil while it only looks: what nothing changes needs no promise.
        let ballot: Version?
        var answers: [OperationReply] = []
        var pieces = PieceWork()
        var deadline: Instant { batch.map(\.deadline).max() ?? .start }
    }

    /// So many are done together at most.
    static let mostTogether = 256

    var waiting: [WaitingOperation] = []
    var round: Round?
    /// The next round writes, as the one before has seen.
    var mustPromise = false
    /// The version of a long collection of which a round has not found all pieces.
    var lackingPieces: Version?
    /// Rounds in a row that others were ahead of, and whether the line rests after the last one.
    var defeats = 0
    var isResting = false
}

/// An operation on its way to the owner that leads it.
struct HandedOperation {
    let operation: Operation
    let key: Key
    let asker: WaitingOperation.Asker
    let leader: NodeID
    let deadline: Instant
    /// The newest that this node knew when it sent it: what the leader writes lies above.
    let stamp: HybridClock
    /// Once the leader is lost.
    var inquiry: Inquiry?
    /// The leader could not do it yet, and has written nothing.
    var isRefused = false
}
