import GrepvineStorage

/// The records that peers have missed, collected while fast-path writes are retired. Each peer's
/// records go to hinted handoff in one event.
struct MissedRecords {
    /// The concatenated records by index in the peer table.
    private var peers: [(index: Int, records: [UInt8])] = []

    mutating func append(_ record: RecordView, forPeer index: Int) {
        let position = peers.firstIndex { $0.index == index } ?? peers.count
        if position == peers.count { peers.append((index, [])) }
        peers[position].records.append(contentsOf: record.encoded)
    }

    /// Emits the records. It must be called before the peer table or the topology can change.
    mutating func handOff(_ context: NodeContext) {
        guard !peers.isEmpty else { return }
        for (index, records) in peers {
            context.emit(.writesMissed(records, by: context.peers.all[index].id))
        }
        peers.removeAll(keepingCapacity: true)
    }
}
