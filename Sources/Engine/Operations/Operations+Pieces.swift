import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The chunk reads and writes of one Paxos round on a chunked collection (decisions 0048 and 0049).
struct PieceWork {
    /// The phase 1 result for the main record, saved while the round waits for chunks.
    var outcome: ReadCoordinator.Outcome?
    var texts: [[UInt8]: [UInt8]] = [:]
    /// Number of chunk reads or writes in flight.
    var open = 0
    /// The collection's main record, which is written after its new chunks.
    var list: Record?
    /// Names of the chunks that the new main record no longer references.
    var dropped: [[UInt8]] = []
}

/// Chunk reads and writes of the proposer. Chunks are in the same partition as their collection, so
/// the proposer usually has local copies.
extension Operations {
    /// Loads the chunks that a command needs, locally or with quorum reads, and then evaluates the
    /// entire batch again.
    mutating func read(
        _ names: [[UInt8]], of list: Key, _ outcome: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let deadline = lines[list]?.round?.deadline else { return }
        var missing: [[UInt8]] = []
        for name in names {
            if let chunk = Self.localChunk(name, of: list, &context, &replica) {
                lines[list]?.round?.pieces.texts[name] = chunk
            } else {
                missing.append(name)
            }
        }
        guard !missing.isEmpty else {
            return operate(on: list, reading: outcome, &context, &replica)
        }
        lines[list]?.round?.pieces.outcome = outcome
        lines[list]?.round?.pieces.open = missing.count
        for name in missing {
            context.read(
                LongList.key(of: name, in: list), under: nil, for: .piece(list, name),
                until: deadline)
        }
    }

    /// This replica's copy of a chunk. A chunk is never written twice, so any copy is current.
    static func localChunk(
        _ name: [UInt8], of key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [UInt8]? {
        let stored = replica.stored(LongList.key(of: name, in: key), Partition(of: key), &context)
        guard let stored, stored.kind == .value, stored.contentType.isPiece else { return nil }
        return stored.value
    }

    mutating func hasRead(
        _ name: [UInt8], of list: Key, _ found: ReadCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let work = lines[list]?.round?.pieces, let outcome = work.outcome, work.open > 0
        else { return }
        switch found {
        case .value(let record): lines[list]?.round?.pieces.texts[name] = record.value
        case .failed(let shortfall):
            endPromise(lines[list]?.round?.ballot, on: list, &context, &replica)
            let failure = shortfall.failure(naming: { context.name(of: $0) })
            return end(list, .failure(failure), &context, &replica)
        case .tombstone, .evicted, .expired, .absent:
            lines[list]?.round?.pieces.texts[name] = []
        }
        lines[list]?.round?.pieces.open -= 1
        guard work.open == 1 else { return }
        // A chunk may be missing because another writer replaced it after the main record was read,
        // so restart the round. If the main record is then unchanged, the chunk was deleted
        // directly by its key.
        if lines[list]?.round?.pieces.texts.values.contains([]) == true,
            lines[list]?.lackingPieces != outcome.version
        {
            lines[list]?.lackingPieces = outcome.version
            endPromise(lines[list]?.round?.ballot, on: list, &context, &replica)
            return putBack(list)
        }
        operate(on: list, reading: outcome, &context, &replica)
    }

    /// Starts phase 2 by writing the round's result. The new chunks of a chunked collection are
    /// written before its main record.
    ///
    /// - Parameter old: The value before the round, used to find the chunks that are dropped.
    mutating func write(
        _ value: StoredValue?, instead old: StoredValue?, on key: Key, under ballot: Version,
        _ context: inout NodeContext
    ) {
        var records = context.records(of: key, value, under: ballot)
        let list = records.removeLast()
        if let old, old.contentType.hasPieces {
            lines[key]?.round?.pieces.dropped =
                list.contentType.hasPieces
                ? LongList.names(in: old.bytes, missingFrom: list.value)
                : LongList.names(in: old.bytes)
        }
        guard !records.isEmpty else {
            return context.write(
                list, for: .operation(key), isAlone: true,
                answers: lines[key]?.round?.answersForOwners ?? [])
        }
        lines[key]?.round?.pieces.list = list
        lines[key]?.round?.pieces.open = records.count
        for piece in records { context.write(piece, for: .piece(key, ballot)) }
    }

    mutating func hasWritten(
        _ ballot: Version, of list: Key, _ outcome: WriteCoordinator.Outcome,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let round = lines[list]?.round, round.ballot == ballot, let record = round.pieces.list
        else { return }
        switch outcome {
        case .written: break
        case .conflict, .failed:
            // The main record does not reference the new chunks yet, so nothing was applied.
            lines[list]?.round?.pieces.list = nil
            endPromise(ballot, on: list, &context, &replica)
            var failure = Failure(
                .unavailable, "no quorum accepted a chunk of the collection")
            if case .failed(let shortfall) = outcome {
                failure = shortfall.failure(naming: { context.name(of: $0) })
            }
            return end(list, .failure(failure.with(.notApplied)), &context, &replica)
        }
        lines[list]?.round?.pieces.open -= 1
        guard round.pieces.open == 1 else { return }
        context.write(
            record, for: .operation(list), isAlone: true, answers: round.answersForOwners)
    }
}

extension NodeContext {
    /// Returns the records that store `value`: any new chunks, followed by the key's main record.
    func records(of key: Key, _ value: StoredValue?, under ballot: Version) -> [Record] {
        let folded = value.flatMap {
            LongList.folded($0, of: key, under: ballot, size: limits.listPiece)
        }
        guard let folded else { return [Record(key, value, ballot)] }
        return folded.pieces.map {
            Record(key: $0.key, version: ballot, contentType: $0.contentType, value: $0.text)
        } + [Record(key, folded.value, ballot)]
    }

    mutating func deletePieces(_ names: [[UInt8]], of list: Key) {
        for name in names {
            let piece = LongList.key(of: name, in: list)
            write(Record(piece, nil, clock.nextBallot(at: now.wall)), for: .cleanup)
        }
    }
}
