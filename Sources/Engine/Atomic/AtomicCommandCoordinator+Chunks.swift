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
    /// Number of chunk reads or writes in flight.
    var outstanding = 0
    /// The collection's main record, which is written after its new chunks.
    var mainRecord: Record?
    /// Names of the chunks that the new main record no longer references.
    var dropped: [[UInt8]] = []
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
        queues[collection]?.round?.chunks.outstanding = missing.count
        for name in missing {
            context.read(
                ChunkedList.chunkKey(of: name, in: collection), under: nil,
                for: .chunk(collection, name),
                until: deadline)
        }
    }

    /// This replica's copy of a chunk. A chunk is never written twice, so any copy is current.
    static func localChunk(
        _ name: [UInt8], of key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [UInt8]? {
        let stored = replica.loadRecord(
            ChunkedList.chunkKey(of: name, in: key), Partition(of: key), &context)
        guard let stored, stored.kind == .value, stored.contentType.isChunk else { return nil }
        return stored.value
    }

    mutating func handleChunkRead(
        _ name: [UInt8], of collection: Key, _ found: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let state = queues[collection]?.round?.chunks, let outcome = state.outcome,
            state.outstanding > 0
        else { return }
        switch found {
        case .value(let record): queues[collection]?.round?.chunks.loaded[name] = record.value
        case .failed(let quorumFailure):
            releasePromise(queues[collection]?.round?.ballot, on: collection, &context, &replica)
            let failure = quorumFailure.failure(naming: { context.name(of: $0) })
            return finishRound(collection, .failure(failure), &context, &replica)
        case .tombstone, .evicted, .expired, .absent:
            queues[collection]?.round?.chunks.loaded[name] = []
        }
        queues[collection]?.round?.chunks.outstanding -= 1
        guard state.outstanding == 1 else { return }
        // A chunk may be missing because another writer replaced it after the main record was read,
        // so restart the round. If the main record is then unchanged, the chunk was deleted
        // directly by its key.
        if queues[collection]?.round?.chunks.loaded.values.contains([]) == true,
            queues[collection]?.versionWithMissingChunks != outcome.version
        {
            queues[collection]?.versionWithMissingChunks = outcome.version
            releasePromise(queues[collection]?.round?.ballot, on: collection, &context, &replica)
            return requeueRound(collection)
        }
        continueRound(on: collection, reading: outcome, &context, &replica)
    }

    /// Starts phase 2 by writing the round's result. The new chunks of a chunked collection are
    /// written before its main record.
    ///
    /// - Parameter old: The value before the round, used to find the chunks that are dropped.
    mutating func write(
        _ value: StoredValue?, replacing old: StoredValue?, on key: Key, under ballot: Version,
        _ context: inout NodeContext
    ) {
        var records = context.records(of: key, value, under: ballot)
        let mainRecord = records.removeLast()
        if let old, old.contentType.isChunked {
            queues[key]?.round?.chunks.dropped =
                mainRecord.contentType.isChunked
                ? ChunkedList.names(in: old.bytes, missingFrom: mainRecord.value)
                : ChunkedList.names(in: old.bytes)
        }
        guard !records.isEmpty else {
            return context.write(
                mainRecord, for: .atomic(key), isSingleRecord: true,
                replies: queues[key]?.round?.forwardedReplies ?? [])
        }
        queues[key]?.round?.chunks.mainRecord = mainRecord
        queues[key]?.round?.chunks.outstanding = records.count
        for chunk in records { context.write(chunk, for: .chunk(key, ballot)) }
    }

    mutating func handleChunkWrite(
        _ ballot: Version, of collection: Key, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = queues[collection]?.round, round.ballot == ballot,
            let record = round.chunks.mainRecord
        else { return }
        switch outcome {
        case .written: break
        case .conflict, .failed:
            // The collection's main record, which lists its chunks, does not reference the new
            // chunks yet, so none of the commands was applied.
            queues[collection]?.round?.chunks.mainRecord = nil
            releasePromise(ballot, on: collection, &context, &replica)
            var failure = Failure(
                .unavailable, "no quorum accepted a chunk of the collection")
            if case .failed(let quorumFailure) = outcome {
                failure = quorumFailure.failure(naming: { context.name(of: $0) })
            }
            return finishRound(collection, .failure(failure.with(.notApplied)), &context, &replica)
        }
        queues[collection]?.round?.chunks.outstanding -= 1
        guard round.chunks.outstanding == 1 else { return }
        context.write(
            record, for: .atomic(collection), isSingleRecord: true, replies: round.forwardedReplies)
    }

    /// Deletes chunks that their collection no longer references, except those that are pinned.
    func deleteChunks(_ names: [[UInt8]], of collection: Key, _ context: inout NodeContext) {
        for name in names where !pinnedChunks.contains(name, of: collection) {
            let chunk = ChunkedList.chunkKey(of: name, in: collection)
            let ballot = context.clock.nextBallot(at: context.now.wall)
            context.write(Record(chunk, nil, ballot), for: .cleanup)
        }
    }
}

extension NodeContext {
    /// Returns the records that store `value`: any new chunks, followed by the key's main record.
    func records(of key: Key, _ value: StoredValue?, under ballot: Version) -> [Record] {
        let split = value.flatMap {
            ChunkedList.splitIntoChunks($0, of: key, under: ballot, size: limits.chunkSize)
        }
        guard let split else { return [Record(key, value, ballot)] }
        return split.chunks.map {
            Record(key: $0.key, version: ballot, contentType: $0.contentType, value: $0.text)
        } + [Record(key, split.value, ballot)]
    }
}
