import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// `journalMoves`: the moves that a transaction is about to write (docs/design/change-feed.md).
package struct JournalMovesMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalMoves
    package static let layout = WireLayout(Self.init, \.moves)

    /// The number of moves in one message, which bounds its size by 4 MiB.
    fileprivate static let maxMoves = 64

    package var moves: [KeyMove]
}

extension TransactionAttempt {
    /// Sends a run's moves to this node's journal, and to those of the owners of both keys and of
    /// the commit record. Each link then carries the moves ahead of the writes (rule F7).
    func announce(
        _ moves: [TransactionContext.Move], _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !moves.isEmpty, replica.keyChanges.journal != nil, let topology = context.topology,
            let commit = intents?.commit
        else { return }
        var seen: Set<TransactionContext.Move> = []
        var announced: [KeyMove] = []
        var partitions: Set<Partition> = [commit.partition]
        for move in moves where seen.insert(move).inserted {
            guard let source = self[move.source]?.ballot, let slot = self[move.destination],
                let ballot = slot.ballot
            else { invariantFailure(rule: "F7", "the keys of a move are read under intents") }
            partitions.formUnion([Partition(of: move.source), Partition(of: move.destination)])
            announced.append(
                KeyMove(
                    source: KeyMove.fingerprint(of: move.source), sourceClock: source.clock,
                    destination: move.destination, version: ballot, wasAbsent: slot.value == nil))
        }
        let nodes = Set(partitions.flatMap { topology.owners(of: $0) } + [context.id]).sorted()
        for start in stride(from: 0, to: announced.count, by: JournalMovesMessage.maxMoves) {
            let message = JournalMovesMessage(
                moves: Array(announced[start...].prefix(JournalMovesMessage.maxMoves)))
            for node in nodes { _ = context.send(message, 0, to: node) }
        }
    }
}
