import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The chunk reads and writes of one Paxos round on a chunked collection (design decisions 0048 and
/// 0049).
struct PaxosRoundChunkState {
    /// The result of the Paxos phase 1 read of the collection's main record, which lists its
    /// chunks. It is saved while the chunks are being loaded.
    var outcome: ReadCoordinator.Outcome?
    var loaded: [[UInt8]: [UInt8]] = [:]
    /// Names of the chunks that are being read.
    var reading: Set<[UInt8]> = []
    /// Number of chunk writes in flight.
    var outstanding = 0
    /// New chunks whose writes have not started. One starts whenever another finishes.
    var unsent: [(chunk: Record, base: Key)] = []
    /// The collection's main record, which is written after its new chunks.
    var mainRecord: Record?
    /// Names of the chunks that the new main record no longer references.
    var dropped: [[UInt8]] = []
    /// Names of the new chunks that replicas may have stored.
    var added: [[UInt8]] = []
    /// The failure of a chunk write, if any.
    var failure: Failure?
    /// Whether a quorum does not have one of the chunks that the round needs.
    var isIncomplete = false
    /// Whether a chunk was evicted, which means that the whole collection was.
    var isEvicted = false
}

/// Chunk reads and writes of the proposer. Chunks are in the same partition as their collection, so
/// the proposer usually has local copies.
extension AtomicCommandCoordinator {
    /// Loads the chunks of a large collection that a command needs, locally or with quorum reads,
    /// and then evaluates all commands of the Paxos round again.
    mutating func loadChunks(
        _ names: [[UInt8]], of collection: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let deadline = queues[collection]?.round?.deadline else { return }
        var missing: [[UInt8]] = []
        for name in names {
            if let chunk = Self.localChunk(name, of: collection, &context, &replica) {
                queues[collection]?.round?.chunks.loaded[name] = chunk
            } else {
                missing.append(name)
            }
        }
        guard !missing.isEmpty else {
            return continueRound(on: collection, reading: outcome, &context, &replica)
        }
        queues[collection]?.round?.chunks.outcome = outcome
        queues[collection]?.round?.chunks.reading = Set(missing)
        for name in missing {
            context.read(
                InternalKey.chunk(name, of: collection), under: nil,
                for: .chunk(collection, name),
                until: deadline)
        }
    }

    /// This replica's copy of a chunk. A chunk is never written twice, so any copy is current.
    static func localChunk(
        _ name: [UInt8], of key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [UInt8]? {
        // The name may come from a client. With a slash, it could name a chunk of another key.
        guard !name.contains(UInt8(ascii: "/")) else { return nil }
        let stored = replica.loadRecord(
            InternalKey.chunk(name, of: key), Partition(of: key), &context)
        guard let stored, stored.kind == .value, stored.contentType.isChunk else { return nil }
        return stored.value
    }

    mutating func handleChunkRead(
        _ name: [UInt8], of collection: Key, _ found: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        // The read may belong to an earlier round, which has failed.
        guard let state = queues[collection]?.round?.chunks, let outcome = state.outcome,
            queues[collection]?.round?.chunks.reading.remove(name) != nil
        else { return }
        switch found {
        case .value(let record): queues[collection]?.round?.chunks.loaded[name] = record.value
        case .failed(let quorumFailure):
            releasePromise(queues[collection]?.round?.ballot, on: collection, &context, &replica)
            let failure = quorumFailure.failure(naming: { context.name(of: $0) })
            return finishRound(collection, .failure(failure), &context, &replica)
        case .evicted: queues[collection]?.round?.chunks.isEvicted = true
        case .tombstone, .expired, .absent:
            queues[collection]?.round?.chunks.isIncomplete = true
            // Another node deleted the chunk before it received the pin. Removing the pin makes the
            // reader restart. The missing chunk is data loss only if the current root lists it.
            if pinnedChunks.unpin(name, of: collection), case .value(let root) = outcome,
                !ChunkedList.names(in: root.value).contains(name)
            {
                queues[collection]?.versionWithMissingChunks = nil
            }
        }
        guard let round = queues[collection]?.round, round.chunks.reading.isEmpty else { return }
        guard round.chunks.isIncomplete, !round.chunks.isEvicted else {
            return continueRound(on: collection, reading: outcome, &context, &replica)
        }
        releasePromise(round.ballot, on: collection, &context, &replica)
        // Another writer may have replaced the chunk after the main record was read, so restart the
        // round. If the main record is then unchanged, the chunk is lost.
        guard queues[collection]?.versionWithMissingChunks == outcome.version else {
            queues[collection]?.versionWithMissingChunks = outcome.version
            return requeueRound(collection)
        }
        finishRound(collection, .failure(Self.chunkLost(of: collection)), &context, &replica)
    }

    static func chunkLost(of collection: Key) -> Failure {
        Failure(
            .dataLoss,
            "a chunk of the collection '\(collection)' is missing on its replicas (delete the key"
                + " or restore it from a backup); nothing was written")
    }

    /// Starts phase 2 by writing the round's result. The new chunks of a chunked collection are
    /// written before its main record.
    ///
    /// - Parameter old: The value before the round, used to find the chunks that are dropped.
    mutating func write(
        _ value: StoredValue?, replacing old: StoredValue?, on key: Key, under ballot: Version,
        _ context: inout NodeContext
    ) {
        guard let queue = queues[key] else { return }
        let split = context.split(value, of: key, under: ballot)
        let mainRecord = Record(key, split?.value ?? value, ballot)
        let dropped = mainRecord.chunksDropped(from: old)
        queues[key]?.round?.chunks.dropped = dropped
        // A chunk of unknown origin replaces a dropped one, or has elements of the main record.
        var records = (split?.chunks ?? []).map { chunk in
            let base = (chunk.origin ?? dropped.first).map { InternalKey.chunk($0, of: key) }
            return (chunk: Record(chunk, ballot), base: base ?? key)
        }
        let admission = queues[key]?.round?.admission ?? .ordinary
        guard !records.isEmpty else {
            return context.write(
                mainRecord, for: .atomic(queue), isSingleRecord: true,
                replies: queues[key]?.round?.forwardedReplies ?? [], admission: admission)
        }
        queues[key]?.round?.chunks.mainRecord = mainRecord
        // Chunks that do not fit into a peer's output buffer would be dropped.
        var (space, count) = (context.limits.maxPeerOutputBytes / 4, 0)
        while space >= 0, let (chunk, base) = records.popLast() {
            context.write(chunk, for: .chunk(chunk.key, ballot), admission: admission, base: base)
            (space, count) = (space - chunk.key.bytes.count - chunk.value.count, count + 1)
        }
        queues[key]?.round?.chunks.outstanding = count
        queues[key]?.round?.chunks.unsent = records
    }

    mutating func handleChunkWrite(
        _ ballot: Version, of chunk: Key, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let (collection, name) = InternalKey.parseChunk(chunk.bytes),
            queues[collection]?.round?.ballot == ballot
        else { return }
        if outcome.mayHaveStored { queues[collection]?.round?.chunks.added.append(name) }
        if let failure = outcome.chunkFailure(context) {
            queues[collection]?.round?.chunks.failure = failure
            queues[collection]?.round?.chunks.unsent = []
        }
        if let (next, base) = queues[collection]?.round?.chunks.unsent.popLast() {
            let admission = queues[collection]?.round?.admission ?? .ordinary
            return context.write(
                next, for: .chunk(next.key, ballot), admission: admission, base: base)
        }
        queues[collection]?.round?.chunks.outstanding -= 1
        guard let queue = queues[collection], let round = queue.round,
            round.chunks.outstanding == 0,
            let record = round.chunks.mainRecord
        else { return }
        if let failure = round.chunks.failure {
            releasePromise(ballot, on: collection, &context, &replica)
            deleteChunks(round.chunks.added, of: collection, &context)
            guard failure.code != .conflict else { return backOff(collection, &context) }
            return finishRound(collection, .failure(failure), &context, &replica)
        }
        guard !restartIfRevoked(round, of: queue, &context, &replica) else { return }
        context.write(
            record, for: .atomic(queue), isSingleRecord: true, replies: round.forwardedReplies,
            admission: round.admission)
    }

    /// Deletes chunks that their collection no longer references, except those that are pinned.
    func deleteChunks(_ names: [[UInt8]], of collection: Key, _ context: inout NodeContext) {
        for name in names where !pinnedChunks.mustKeep(name, of: collection) {
            let chunk = InternalKey.chunk(name, of: collection)
            let ballot = context.clock.nextBallot(at: context.now.wall)
            context.write(Record(chunk, nil, ballot), for: .cleanup, admission: .removal)
        }
    }
}

extension AtomicCommand {
    /// Applies one command of a round, which reads the chunks that it needs from the local store.
    ///
    /// - Parameter reader: The round's reader, which is created for the first chunked value.
    func apply(
        to value: inout StoredValue?, of key: Key, _ context: Context,
        _ reader: inout LocalChunkReader?, _ store: borrowing RecordStore
    ) -> CommandReply {
        guard value?.contentType.isChunked == true else { return apply(inBatchTo: &value, context) }
        let chunks = reader ?? LocalChunkReader()
        reader = chunks
        value?.localChunks = chunks
        return chunks.reading { name in
            // A spilled chunk is left to `loadChunks`, which verifies it.
            guard let chunk = store.find(InternalKey.chunk(name, of: key)), !chunk.isTombstone,
                !chunk.isStub, chunk.contentType.isChunk
            else { return nil }
            return store.original(of: chunk).map { Array($0.value) }
        } during: {
            apply(inBatchTo: &value, context)
        }
    }
}

extension NodeContext {
    /// Returns the records that store `value`: any new chunks, followed by the key's main record.
    func records(of key: Key, _ value: StoredValue?, under ballot: Version) -> [Record] {
        let split = split(value, of: key, under: ballot)
        return (split?.chunks ?? []).map { Record($0, ballot) }
            + [Record(key, split?.value ?? value, ballot)]
    }

    func split(_ value: StoredValue?, of key: Key, under ballot: Version)
        -> ChunkedList.ChunkedWrite?
    {
        value.flatMap {
            ChunkedList.splitIntoChunks($0, of: key, under: ballot, size: limits.chunkSize)
        }
    }
}

extension Record {
    fileprivate init(_ chunk: ChunkedList.NewChunk, _ ballot: Version) {
        self.init(
            key: chunk.key, version: ballot, contentType: chunk.contentType, value: chunk.text)
    }

    /// Returns the names of the chunks that `old` lists and that this record, which replaces it,
    /// does not.
    func chunksDropped(from old: StoredValue?) -> [[UInt8]] {
        guard let old, old.contentType.isChunked else { return [] }
        return contentType.isChunked
            ? ChunkedList.names(in: old.bytes, missingFrom: value)
            : ChunkedList.names(in: old.bytes)
    }
}

extension WriteCoordinator.Outcome {
    /// Whether the write of a new chunk has or may have reached a quorum.
    var mayHaveStored: Bool {
        switch self {
        case .written: true
        case .conflict(_, let isDefinite): !isDefinite
        case .failed(let failure): !failure.isDefinite
        }
    }

    /// The failure of a command whose new chunk was not stored; nil if it was. No record references
    /// the chunk yet, so the command has had no effect.
    func chunkFailure(_ context: borrowing NodeContext) -> Failure? {
        switch self {
        case .written: nil
        case .conflict:
            Failure(
                .conflict, cause: "no quorum accepted a chunk of the collection",
                outcome: .notApplied)
        case .failed(let failure):
            failure.failure(naming: { context.name(of: $0) }).with(.notApplied)
        }
    }
}
