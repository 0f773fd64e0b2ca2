import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// State of the garbage collector for chunks that no collection references (decision 0048).
///
/// A chunk is orphaned when its collection is deleted or expires, or when the command that wrote it
/// fails. Each replica scans its chunks continuously, and the partition's proposer deletes the
/// unreferenced ones.
struct LostPieces {
    /// The keys of all chunks on this replica, least recently checked first.
    var known: [Key] = []
    /// Chunks that the local copy of their collection does not reference, by collection key. They
    /// await confirmation by a quorum.
    var suspected: [Key: [Key]] = [:]
    var next = Instant.start

    static let interval = Duration.seconds(1)
    /// Maximum number of chunks checked per interval.
    private static let most = 500
    /// Maximum number of keys visited per interval, including those of chunks that are already
    /// deleted. A frequently updated hash leaves thousands of these per second.
    private static let mostGone = 10_000

    /// Removes and returns the next chunks to check, dropping those that no longer exist.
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
        // A newer chunk may belong to a command that is still in flight.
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
        // Rewrite the collection unchanged, so that no earlier write that references the chunks can
        // still be applied.
        for list in lostPieces.suspected.keys.sorted() where lines[list] == nil {
            settle(list, asker: .piecesOf(list), &context, &replica)
        }
    }

    /// Deletes the suspected chunks that the collection does not reference, given its value as
    /// confirmed by a quorum.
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
    /// The version of the locally stored value; nil if the key is absent or deleted.
    fileprivate func liveVersion(of key: Key, _ partition: Partition) -> Version? {
        key.bytes.withUnsafeBytes { bytes in
            let record = store.find(bytes, store.hash(of: bytes, partition: partition))
            return record.flatMap { $0.isTombstone ? nil : $0.version }
        }
    }
}
