import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// The proposer's queue of atomic commands for one key. Commands that arrive during a Paxos round
/// are batched into the next: the key is read once, the commands are applied in order, and the
/// result is written once.
///
/// A queue and its round are reused for other keys, so that a command allocates neither.
package final class CommandQueue {
    enum State {
        /// The queue is not in use, or has just got a command or ended a round.
        case idle
        /// The queue waits for its turn to start a round.
        case ready
        /// The queue's `round` is in flight.
        case running
        /// The queue waits for a timer, after a conflict.
        case backingOff
    }

    /// One Paxos round for a batch of commands.
    final class Round {
        enum Stage {
            /// Phase 1, with the proposer's own record from the start of the round, if it is kept.
            case reading(LocalCopy?)
            case loadingChunks(RoundChunkReads)
            case storingChunks(RoundChunkWrites)
            /// Phase 2.
            case accepting
        }

        var stage = Stage.reading(nil)
        var batch: [QueuedCommand] = []
        /// The round's ballot; nil for a read-only round, which needs no promise.
        var ballot: GrepvineVersion?
        /// The condition of a one-phase round's accept; nil if the round prepares (rule C14).
        var base: GrepvineVersion?
        /// Whether the round stores the value under its ballot even if no command changes it.
        var rewrites = false
        /// The round also rewrites a value whose version is below this one.
        var fenceLimit = GrepvineVersion.zero
        /// The mutations before this position in the batch were overwritten by a later command.
        var overwritten = 0
        var replies: [CommandReply] = []
        /// The latest evaluation, until the round continues with it. It is kept here because it is
        /// costly to copy.
        var result = Evaluation()
        var loadedChunks: [[UInt8]: [UInt8]] = [:]
        /// Whether a chunk was evicted, which means that the whole collection was.
        var isEvicted = false
        /// The names of the new chunks that replicas may have stored, and of those that the new
        /// record no longer references.
        var addedChunks: [[UInt8]] = []
        var droppedChunks: [[UInt8]] = []

        var isAccepting: Bool { if case .accepting = stage { true } else { false } }

        var deadline: Instant { batch.reduce(.start) { max($0, $1.deadline) } }

        /// The level of phase 2, which all commands of a batch share.
        var level: GrepvineConsistency { batch[0].command.level }

        /// The version in a command's response. A receipt names the value that was written, so an
        /// overwritten mutation gets a version just below the round's, which no record has.
        func version(ofCommand index: Int, below version: GrepvineVersion) -> GrepvineVersion {
            guard index < overwritten, batch[index].command.mutation != nil else { return version }
            return GrepvineVersion(
                clock: version.clock, origin: version.origin &- UInt64(overwritten - index))
        }

        /// The encoded replies to the commands that other nodes forwarded. They are sent with the
        /// record, so that the replicas can supply them if the proposer fails (rule C6).
        var forwardedReplies: [UInt8] {
            guard let ballot, batch.contains(where: \.isForwarded) else { return [] }
            var writer = ByteWriter(capacity: 64 * batch.count)
            for (index, reply) in replies.enumerated() {
                guard case .peer(let id) = batch[index].requester else { continue }
                let version = version(ofCommand: index, below: ballot)
                if let compact = CompactReply(reply, version) {
                    ForwardedReplyCodec.write(compact, to: id, in: &writer)
                } else {
                    ForwardedReplyCodec.write(
                        Response.atomic(reply, version).encoded(), to: id, in: &writer)
                }
            }
            return writer.bytes
        }
    }

    /// The proposer's own record of the key.
    struct LocalCopy {
        let outcome: ReadCoordinator.Outcome
        /// Whether the round's `result` is that for this record. If not, the commands are applied
        /// only after phase 1.
        var isEvaluated = false
        /// The memory that the round holds for the copy and its result, in bytes.
        var size = 0

        /// Whether a read has returned this record. A value and its expired form share a version.
        func matches(_ other: ReadCoordinator.Outcome) -> Bool {
            switch (outcome, other) {
            case (.value(let own), .value(let read)): own.version == read.version
            case (.value, _), (_, .value): false
            default: outcome.storedVersion == other.storedVersion
            }
        }
    }

    /// The result of applying a round's commands to one version of the key.
    struct Evaluation {
        var version = GrepvineVersion.zero
        var before: StoredValue?
        var after: StoredValue?
        /// The chunks to load before the commands run again. Until then, nothing else is valid.
        var missingChunks: [[UInt8]] = []
        var hasChanged = false
        var isBelowFence = false
        var events: KeyEventLog?
    }

    static let maxBatchSize = 256
    /// The size in bytes of a round's commands and chunks above which it is given more time.
    static let largeRoundSize = 256 << 10

    /// The queue's position in `CommandQueues`.
    let slot: Int
    /// The key; empty while the queue is not in use.
    private(set) var key = GrepvineKey([])
    private(set) var hash = KeyHash(bits: 0)
    var waiting: [QueuedCommand] = []
    var state = State.idle
    private let roundStorage = Round()
    /// Whether the next round must prepare, because the previous one had a conflict or found that
    /// it has to write.
    var needsPromise = false
    /// The collection's version at the time when a Paxos round last found one of its chunks
    /// missing.
    var versionWithMissingChunks: GrepvineVersion?
    /// Number of consecutive rounds that were preempted; it determines the backoff.
    var conflicts = 0
    /// The size of the chunks that an earlier attempt of the round has loaded.
    var chunkBytesLoaded = 0
    /// Whether a peer has refused a round that has succeeded. A busy key would outrun its repair, so
    /// the next round prepares, and that peer gets an accept without a condition.
    var hasStalePeer = false
    /// Whether the key has another queue now, so that this one ends with its round.
    var isDetached = false
    /// Whether a round was rejected for lack of space on the replicas.
    private var wasOutOfSpace = false
    /// The span of a traced command in the queue. The rounds belong to it until it ends.
    package var span: OpenSpan?

    init(slot: Int) { self.slot = slot }

    /// The round in flight. It ends only after its last read or write has finished.
    var round: Round {
        invariant(
            state == .running, rule: "C1", "'\(key)' has a round in flight, and is not \(state)")
        return roundStorage
    }

    /// Assigns an empty queue to a key.
    func reset(to key: GrepvineKey, _ hash: KeyHash) {
        invariant(
            state == .idle && waiting.isEmpty, "a queue is reused only after its last command")
        self.key = key
        self.hash = hash
        span = nil
        needsPromise = false
        hasStalePeer = false
        wasOutOfSpace = false
        versionWithMissingChunks = nil
        conflicts = 0
        chunkBytesLoaded = 0
    }

    func beginRound(of count: Int) -> Round {
        invariant(state == .ready, rule: "C1", "a key has one round at a time")
        if count == waiting.count {
            swap(&waiting, &roundStorage.batch)
        } else {
            roundStorage.batch += waiting[..<count]
            waiting.removeFirst(count)
        }
        state = .running
        return roundStorage
    }

    /// Discards the round. The storage of a few commands is kept for the next one.
    func endRound() {
        let round = round
        state = .idle
        // A round that has reached phase 2 has taken its result.
        if !round.isAccepting { round.result = Evaluation() }
        round.batch.removeAll(keepingCapacity: round.batch.capacity <= 8)
        round.replies.removeAll(keepingCapacity: round.replies.capacity <= 8)
        round.stage = .reading(nil)
        round.ballot = nil
        round.base = nil
        round.overwritten = 0
        round.rewrites = false
        round.fenceLimit = .zero
        round.isEvicted = false
        round.loadedChunks = [:]
        round.addedChunks = []
        round.droppedChunks = []
    }
}

/// Batching on full replicas (docs/design/storage.md). A round writes one result for all of its
/// commands, so a pop that shares a round with a push would be rejected with it.
extension CommandQueue {
    /// Returns the number of waiting commands that form the next round. If space is short, they all
    /// have the same effect on the size of the value.
    func nextBatchSize(isShortOfSpace: @autoclosure () -> Bool) -> Int {
        guard waiting.count > 1 else { return waiting.count }
        var batch = waiting.prefix(Self.maxBatchSize)
        // Each reply carries the round's version, which must be that of the value read or written.
        if let first = batch.first?.command,
            first.operation.isForSystemRecord || first.operation.isCompute
        {
            // Equal commands on a tag all leave the state that the round ends with.
            if first.operation.isForTag { return batch.prefix { $0.command == first }.count }
            return max(1, batch.prefix { !$0.command.mayWrite }.count)
        }
        let level = waiting[0].command.level
        batch = batch.prefix { !$0.command.operation.isCompute && $0.command.level == level }
        guard isShortOfSpace() || wasOutOfSpace, let growth = batch.first?.command.growth else {
            return batch.count
        }
        return growth == .unknown ? 1 : batch.prefix { $0.command.growth == growth }.count
    }

    /// Returns whether the round's commands should run again in separate rounds, because the
    /// replicas had no space for their combined result.
    func shouldSplitRound(after response: Response) -> Bool {
        guard case .failure(let failure) = response, failure.code == .overloaded,
            failure.isDefinite, !wasOutOfSpace
        else { return false }
        wasOutOfSpace = true
        return round.batch.count > 1 && round.batch.contains { $0.command.growth != .possible }
    }
}

extension WriteAdmission {
    /// The admission of a round's result. The values are measured only if the names of the commands
    /// do not decide it.
    init(of batch: [QueuedCommand], from old: StoredValue?, to new: StoredValue?) {
        var needsMeasuring = false
        for index in batch.indices {
            switch batch[index].command.growth {
            case .never: break
            case .unknown: needsMeasuring = true
            case .possible:
                self = .ordinary
                return
            }
        }
        let isRemoval = !needsMeasuring || new?.dataSize ?? 0 <= old?.dataSize ?? 0
        self = isRemoval ? .removal : .ordinary
    }
}
