package import GrepvineNodeCore
package import GrepvineScan
import GrepvineStorage

/// Schedules the building of trigram indexes for grep. Only one segment is indexed at a time, which
/// bounds the memory in use.
package struct SegmentIndexer {
    package var isBuilding = false

    package init() {}

    /// Starts indexing the next segment that has been unchanged for long enough. Called
    /// periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        if context.configuration.indexesForGrep { indexNext(context, replica) }
    }

    private mutating func indexNext(_ context: NodeContext, _ replica: LocalReplica) {
        guard !isBuilding, let job = replica.store.nextToIndex() else { return }
        isBuilding = true
        context.perform(
            .index(TrigramIndexTask(order: job, blockSize: context.configuration.indexBlockSize)))
    }

    /// Attaches a finished index to its segment, or discards it if the segment was freed or memory
    /// is short.
    package mutating func handleIndexed(
        _ report: IndexBuildResult, _ context: NodeContext, _ replica: LocalReplica
    ) {
        isBuilding = false
        if let corrupt = report.corruptSegment { replica.salvage(corrupt, context) }
        guard let index = report.index else { return }
        context.metrics.grep.indexedBytes += UInt64(index.covered)
        replica.attach(index, to: report.order)
        indexNext(context, replica)
    }
}
