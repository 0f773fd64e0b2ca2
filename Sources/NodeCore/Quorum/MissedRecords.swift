package import GrepvineDistCore
import GrepvineStorage

/// The records that peers have missed, collected while writes are retired, so that hinted handoff
/// gets each peer's records together.
package struct MissedRecords {
    /// The concatenated records of each peer.
    package private(set) var peers: [(id: NodeID, records: [UInt8])] = []

    mutating func append(_ record: RecordView, for peer: NodeID, _ context: NodeContext) {
        if peers.isEmpty { context.emit(.writesMissed) }
        let position = peers.firstIndex { $0.id == peer } ?? peers.count
        if position == peers.count { peers.append((peer, [])) }
        peers[position].records.append(contentsOf: record.encoded)
    }
}
