import GrepvineDistCore
import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices
import GrepvineStorage

extension MemoryUse {
    /// Returns the resident size of a node's process, followed by what holds the node's memory.
    static func all(of node: Node) -> [MemoryUse] {
        let budget = node.context.budget
        let outboxes = node.peers.all.reduce(0) { $0 + $1.outbox.count }
        let pending = node.writes.bytes + node.reads.bytesHeld
        let journal = node.journalService.journal?.entries.bytes
        let totals = [
            MemoryUse("resident", node.metrics.residentBytes),
            MemoryUse("store", node.store.statistics.allocatedBytes),
            MemoryUse("clients", budget.bytes), MemoryUse("replication", outboxes + pending),
            MemoryUse("hints", node.handoff.bytes), MemoryUse("journal", journal ?? 0),
            MemoryUse("tracking", node.tracker.bytes + node.trackingTable.bytes),
            MemoryUse("replication.outboxes", outboxes), MemoryUse("replication.pending", pending),
        ]
        return totals
            + MemoryHolder.Use.allCases.map { MemoryUse("clients.\($0)", budget.bytes(for: $0)) }
    }
}
