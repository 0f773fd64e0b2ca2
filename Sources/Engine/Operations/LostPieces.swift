import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Pieces whose list is gone: it was deleted, has expired, or a command did not get to the end that
/// had made them. Each owner looks through its pieces again and again, and the one that leads them
/// deletes what no list names (docs/decisions/0048).
struct LostPieces {
    /// All pieces of this owner, those that were looked at longest ago first.
    var known: [Key] = []
    /// Some that their lists do not name here, while a majority is asked.
    var suspected: [Key: [Key]] = [:]
    var next = Instant.start

    static let interval = Duration.seconds(1)
    /// So many are looked at in one interval.
    private static let most = 500
    /// Maximum pieces passed over in one interval, counting those already gone: a hash that changes
    /// all the time leaves thousands a second.
    private static let mostGone = 10_000

    /// Takes the pieces that are due to be checked.
    mutating func takeDue(where isThere: (Key) -> Bool) -> [Key] {
        var due: [Key] = []
        var passed = 0
        for piece in known.prefix(Self.mostGone) {
            guard due.count < Self.most else { break }
            passed += 1
            if isThere(piece) { due.append(piece) }
        }
        known.removeFirst(passed)
        return due
    }
}

extension Operations {
    mutating func tendPieces(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard lostPieces.next <= context.now.instant else { return }
        lostPieces.next = context.now.instant + LostPieces.interval
        lostPieces.known += replica.takeNewPieces()
        guard !lostPieces.known.isEmpty, context.isSoleOwner || context.time.isKnown else { return }
        // What is younger may belong to a command that is under way.
        let latest = context.now.wall + (.zero - context.timeouts.operation * 4)
        let due = lostPieces.takeDue { replica.liveVersion(of: $0, Partition(of: $0)) != nil }
        var lists: [Key: Set<[UInt8]>] = [:]
        var left: [Key] = []
        for piece in due {
            guard let (list, name) = LongList.list(of: piece) else { continue }
            let partition = Partition(of: piece)
            guard let version = replica.liveVersion(of: piece, partition) else { continue }
            if lists[list] == nil {
                let record = replica.stored(list, partition, &context)
                let isLive = record?.isLive(at: context.now.wall) ?? false
                lists[list] = Set(isLive ? record.map { LongList.names(in: $0.value) } ?? [] : [])
            }
            if version.clock.wall >= latest || lists[list]?.contains(name) == true
                || leader(of: partition, context, replica) != context.id
            {
                left.append(piece)
            } else {
                lostPieces.suspected[list, default: []].append(piece)
            }
        }
        lostPieces.known += left
        // The list is written once more as it is, so that no write that names them still comes.
        for list in lostPieces.suspected.keys.sorted() where lines[list] == nil {
            settle(list, asker: .piecesOf(list), &context, &replica)
        }
    }

    /// What a majority holds of a list some pieces of which seem to be lost.
    mutating func clear(_ list: Key, holding response: Response, _ context: inout NodeContext) {
        guard let pieces = lostPieces.suspected.removeValue(forKey: list) else { return }
        guard case .operated(let reply, _) = response else {
            lostPieces.known += pieces
            return
        }
        var names: Set<[UInt8]> = []
        if case .bytes(let text) = reply { names = Set(LongList.names(in: text)) }
        let lost = pieces.compactMap { LongList.list(of: $0)?.name }.filter { !names.contains($0) }
        lostPieces.known += pieces
        context.deletePieces(lost, of: list)
    }
}

extension LocalReplica {
    /// The version of a value that this node stores; nil when there is none.
    fileprivate func liveVersion(of key: Key, _ partition: Partition) -> Version? {
        key.bytes.withUnsafeBytes { bytes in
            let record = store.find(bytes, store.hash(of: bytes, partition: partition))
            return record.flatMap { $0.isTombstone ? nil : $0.version }
        }
    }
}
