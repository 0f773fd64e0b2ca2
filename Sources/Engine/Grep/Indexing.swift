import GrepvineDistCore
import GrepvineScan
import GrepvineStorage

/// Schedules the building of trigram indexes for grep. Only one segment is indexed at a time, which
/// bounds the memory in use.
struct Indexing {
    var isUnderWay = false
}

extension Indexing {
    /// Finds segments that have been unchanged for long enough and starts indexing the next one.
    /// Called periodically.
    mutating func look(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard context.configuration.indexesForGrep else { return }
        replica.findIndexableSegments()
        indexNext(&context, replica)
    }

    private mutating func indexNext(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
    {
        guard !isUnderWay, let order = replica.store.nextToIndex() else { return }
        isUnderWay = true
        context.effects.append(
            .index(IndexTask(order: order, unitSize: context.configuration.indexUnitSize)))
    }

    /// Attaches a finished index to its segment, or discards it if the segment was freed or memory
    /// is short.
    mutating func onIndexed(
        _ report: IndexReport, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        isUnderWay = false
        if let damaged = report.damaged { replica.salvage(damaged, &context) }
        guard let index = report.index else { return }
        context.metrics.grep.indexedBytes += UInt64(index.covered)
        if replica.attach(index, to: report.order) {
            context.metrics.grep.indexesBuilt += 1
        } else {
            context.metrics.grep.indexesDiscarded += 1
        }
        indexNext(&context, replica)
    }
}
