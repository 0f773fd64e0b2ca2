import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// What a round of operations has to do with the pieces of a long list (docs/decisions/0048), or of
/// another long collection (docs/decisions/0049).
struct PieceWork {
    /// What it has read of the list, while it waits for pieces.
    var outcome: ReadCoordinator.Outcome?
    var texts: [[UInt8]: [UInt8]] = [:]
    /// Pieces that are read or written.
    var open = 0
    /// The list itself, which is written after its new pieces.
    var list: Record?
    /// Names of the pieces that the collection will no longer have.
    var dropped: [[UInt8]] = []
}

/// Whoever leads the operations on a list owns its pieces as well, and mostly has them.
extension Operations {
    /// An operation needs pieces. Then the whole round is done once more.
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
        // Another writer may have replaced a piece that is gone since the list was read. Only
        // when the list is the same afterwards has somebody deleted the piece by its own key.
        if lines[list]?.round?.pieces.texts.values.contains([]) == true,
            lines[list]?.lackingPieces != outcome.version
        {
            lines[list]?.lackingPieces = outcome.version
            endPromise(lines[list]?.round?.ballot, on: list, &context, &replica)
            return putBack(list)
        }
        operate(on: list, reading: outcome, &context, &replica)
    }

    /// Writes what operations have made of a key; of a long list the new pieces first.
    ///
    /// - Parameter old: what the key has held.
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
            // The list does not name them, so that nothing has happened.
            lines[list]?.round?.pieces.list = nil
            endPromise(ballot, on: list, &context, &replica)
            var failure = Failure(
                .unavailable, "the list is long, and no majority took a part of it")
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
    /// What a key is to hold, as records. That of the key itself comes last, behind new pieces.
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
