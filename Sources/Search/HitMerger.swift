package import GrepvineDistCore

/// Merges the ordered hits of several owners into one ordered stream (rule G1).
///
/// A hit is emitted only when no source can still deliver an earlier one. The caller requests more
/// only from `drainedSources`, so at most one batch per source is buffered.
package struct HitMerger: Sendable {
    /// The buffered hits of one owner.
    private struct Source: Sendable {
        /// The hits received, in order. Those before `next` have been consumed.
        var hits = HitList()
        var next = 0
        var isFinished = false
        /// The position of the last hit received from this source.
        var last: GrepPosition?

        var isEmpty: Bool { next == hits.count }
    }

    private let hitOrder: GrepQuery.Order
    private var sources: [Source]
    /// The sources that have buffered hits, in descending order of their next keys.
    private var order: [Int] = []
    /// Whether a source must deliver before the next hit can be emitted.
    private var isWaiting: Bool
    /// The source whose last consumed hit was emitted last; nil once its position is in `saved`.
    private var lastSource: Int?
    private var saved: GrepPosition?
    /// The sum of `matchingLines` over all sources that had the last hit emitted.
    package private(set) var lastSum = 0

    package init(sources count: Int, order: GrepQuery.Order = .key) {
        hitOrder = order
        sources = Array(repeating: Source(), count: count)
        isWaiting = count > 0
    }

    /// Adds a source, for a node that takes over part of the search from another.
    package mutating func addSource() {
        sources.append(Source())
        isWaiting = true
    }

    /// The position of the last hit emitted. A duplicate that is delivered later is dropped.
    package var last: GrepPosition? {
        lastSource.map { sources[$0].hits.position(at: sources[$0].next - 1, in: hitOrder) }
            ?? saved
    }

    /// The unfinished sources that have no buffered hits.
    package var drainedSources: [Int] {
        sources.indices.filter { sources[$0].isEmpty && !sources[$0].isFinished }
    }

    /// Whether all sources are finished and all hits have been emitted.
    package var isFinished: Bool { sources.allSatisfy { $0.isEmpty && $0.isFinished } }

    /// Returns whether hits of this source are buffered because another source might deliver an
    /// earlier key.
    package func hasBufferedHits(_ source: Int) -> Bool { !sources[source].isEmpty }

    /// Returns the size of a source's latest batch, which is kept until the next one arrives.
    package func memory(of source: Int) -> Int { sources[source].hits.memory }

    /// The number of hits buffered because another source might deliver an earlier key.
    package var bufferedCount: Int { sources.reduce(0) { $0 + $1.hits.count - $1.next } }

    /// Adds a batch, whose hits must ascend and follow the source's earlier hits. Out-of-order hits
    /// are dropped, because they come from a peer and the stream guarantees order.
    package mutating func append(_ hits: HitList, from index: Int) {
        guard !sources[index].isFinished, !hits.isEmpty else { return }
        update(index) { [hitOrder] source, emitted in
            func follows(_ hit: Int) -> Bool {
                source.last?.precedes(hits.position(at: hit, in: hitOrder)) ?? true
            }
            let ascends = hits.indices.dropFirst().allSatisfy {
                hits.compare(at: $0 - 1, with: $0, of: hits, in: hitOrder) < 0
            }
            if source.isEmpty, follows(0), ascends {
                source.hits = hits
                source.last = hits.lastPosition(in: hitOrder)
            } else {
                var kept = HitList()
                for hit in source.next..<source.hits.count { kept.append(hit, of: source.hits) }
                for hit in hits.indices where follows(hit) {
                    kept.append(hit, of: hits)
                    source.last = kept.lastPosition(in: hitOrder)
                }
                source.hits = kept
            }
            source.next =
                !source.hits.isEmpty && source.hits.position(at: 0, in: hitOrder) == emitted ? 1 : 0
        }
    }

    /// Marks a source as finished. Its buffered hits are still emitted.
    package mutating func finish(_ index: Int) {
        update(index) { source, _ in source.isFinished = true }
    }

    /// Discards the buffered hits of a finished source.
    package mutating func discardBuffered(_ index: Int) {
        update(index) { source, _ in
            source.hits = HitList()
            source.next = 0
        }
    }

    /// Changes a source and restores the invariants. `change` also gets the value of `last`.
    private mutating func update(_ index: Int, _ change: (inout Source, GrepPosition?) -> Void) {
        saved = last
        lastSource = nil
        change(&sources[index], saved)
        order.removeAll { $0 == index }
        if !sources[index].isEmpty { enqueue(index) }
        isWaiting = sources.contains { $0.isEmpty && !$0.isFinished }
    }

    /// Moves the next hit in order to `hits`. Returns false if none is left or a source in
    /// `drainedSources` must deliver first. Of several versions of a key, the highest is taken.
    package mutating func moveNext(to hits: inout HitList) -> Bool {
        guard !isWaiting, var best = order.last else { return false }
        costlyInvariant(
            drainedSources.isEmpty && order.allSatisfy { compare(order[order.count - 1], $0) <= 0 },
            rule: "G1", "a source has, or may deliver, an earlier hit than the next")
        var ties = 1
        while ties < order.count, compare(order[order.count - 1 - ties], best) == 0 {
            let other = order[order.count - 1 - ties]
            if version(of: other) > version(of: best) { best = other }
            ties += 1
        }
        hits.append(sources[best].next, of: sources[best].hits)
        lastSource = best
        lastSum = 0
        for _ in 0..<ties { advanceFirst() }
        return true
    }

    /// Consumes the hit of the source with the lowest key.
    private mutating func advanceFirst() {
        let index = order.removeLast()
        lastSum += sources[index].hits.entries[sources[index].next].totals.matchingLines
        sources[index].next += 1
        if !sources[index].isEmpty {
            enqueue(index)
        } else if !sources[index].isFinished {
            isWaiting = true
        }
    }

    private mutating func enqueue(_ index: Int) {
        let low = order.indices.partitionPoint { compare(order[$0], index) > 0 }
        order.append(index)
        for position in (low..<order.count - 1).reversed() { order.swapAt(position, position + 1) }
    }

    /// Compares the next keys of two sources.
    private func compare(_ left: Int, _ right: Int) -> Int {
        sources[left].hits.compare(
            at: sources[left].next, with: sources[right].next, of: sources[right].hits, in: hitOrder
        )
    }

    private func version(of source: Int) -> GrepvineVersion {
        sources[source].hits.entries[sources[source].next].version
    }
}
