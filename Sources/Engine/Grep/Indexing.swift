import GrepvineDistCore
import GrepvineScan
import GrepvineStorage

/// One segment at a time is indexed, so what is under way is bounded by a segment and its index.
struct Indexing {
    var isUnderWay = false
}

extension Indexing {
    /// From time to time: which segments have been quiet for long enough?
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

    /// The segment may have been freed meanwhile, or its memory be needed for something else.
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
