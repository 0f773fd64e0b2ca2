package import GrepvineDistCore

/// Merges the key-ordered hits of several owners into one key-ordered stream (rule G1).
///
/// A hit is emitted only when no source can still deliver an earlier one. The caller requests more
/// only from `drainedSources`, so at most one batch per source is buffered.
package struct HitMerger: Sendable {
    /// The buffered hits of one owner.
    private struct Source: Sendable {
        /// The hits received from this source, sorted by key. Those before `next` have been
        /// consumed.
        var hits = HitList()
        var next = 0
        var isFinished = false
        /// The last key received from this source.
        var last: Key?

        var isEmpty: Bool { next == hits.count }
    }

    private var sources: [Source]
    /// The sources that have buffered hits, in descending order of their next keys.
    private var order: [Int] = []
    /// Whether a source must deliver before the next hit can be emitted.
    private var isWaiting: Bool
    /// The source whose last consumed hit was emitted last; nil once its key is in `savedKey`.
    private var lastSource: Int?
    private var savedKey: Key?
    /// The sources that had the last hit emitted, with the same version.
    package private(set) var lastSources: [Int] = []

    package init(sources count: Int) {
        sources = Array(repeating: Source(), count: count)
        isWaiting = count > 0
    }

    /// Adds another stream of hits to merge, for a node that takes over part of the search from
    /// another node.
    package mutating func addSource() {
        sources.append(Source())
        isWaiting = true
    }

    /// The last key emitted. A duplicate that another source delivers later is dropped.
    package var lastKey: Key? {
        lastSource.map { sources[$0].hits.key(at: sources[$0].next - 1) } ?? savedKey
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

    /// Adds a batch, whose keys must ascend and follow the source's earlier keys. Out-of-order hits
    /// are dropped, because they come from a peer and the stream guarantees order.
    package mutating func append(_ hits: HitList, from index: Int) {
        guard !sources[index].isFinished, !hits.isEmpty else { return }
        update(index) { source, lastKey in
            let follows = source.last.map { $0 < hits.key(at: 0) } ?? true
            let ascends = hits.indices.dropFirst().allSatisfy {
                hits.compareKey(at: $0 - 1, with: $0, of: hits) < 0
            }
            if source.isEmpty, follows, ascends {
                (source.hits, source.last) = (hits, hits.lastKey)
            } else {
                var kept = HitList()
                for hit in source.next..<source.hits.count { kept.append(hit, of: source.hits) }
                for hit in hits.indices where source.last.map({ $0 < hits.key(at: hit) }) ?? true {
                    kept.append(hit, of: hits)
                    source.last = kept.lastKey
                }
                source.hits = kept
            }
            source.next = !source.hits.isEmpty && source.hits.key(at: 0) == lastKey ? 1 : 0
        }
    }

    /// Marks a source as finished. Its buffered hits are still emitted.
    package mutating func finish(_ index: Int) {
        update(index) { source, _ in source.isFinished = true }
    }

    /// Discards the buffered hits of a finished source.
    package mutating func discardBuffered(_ index: Int) {
        update(index) { source, _ in (source.hits, source.next) = (HitList(), 0) }
    }

    /// Changes a source and restores the invariants. `change` also gets the last key emitted.
    private mutating func update(_ index: Int, _ change: (inout Source, Key?) -> Void) {
        (savedKey, lastSource) = (lastKey, nil)
        change(&sources[index], savedKey)
        order.removeAll { $0 == index }
        if !sources[index].isEmpty { enqueue(index) }
        isWaiting = sources.contains { $0.isEmpty && !$0.isFinished }
    }

    /// Moves the next hit in key order to `hits`. Returns false if none is left or a source in
    /// `drainedSources` must deliver first. Of several versions of a key, the highest is taken.
    package mutating func moveNext(to hits: inout HitList) -> Bool {
        guard !isWaiting, var best = order.last else { return false }
        lastSources.removeAll(keepingCapacity: true)
        lastSources.append(best)
        var ties = 1
        while ties < order.count, compare(order[order.count - 1 - ties], best) == 0 {
            let other = order[order.count - 1 - ties]
            if version(of: other) > version(of: best) {
                best = other
                lastSources.removeAll(keepingCapacity: true)
            }
            if version(of: other) == version(of: best) { lastSources.append(other) }
            ties += 1
        }
        hits.append(sources[best].next, of: sources[best].hits)
        lastSource = best
        for _ in 0..<ties { advanceFirst() }
        return true
    }

    /// Consumes the hit of the source with the lowest key.
    private mutating func advanceFirst() {
        let index = order.removeLast()
        sources[index].next += 1
        if !sources[index].isEmpty {
            enqueue(index)
        } else if !sources[index].isFinished {
            isWaiting = true
        }
    }

    private mutating func enqueue(_ index: Int) {
        var (low, high) = (0, order.count)
        while low < high {
            let middle = (low + high) / 2
            if compare(order[middle], index) > 0 { low = middle + 1 } else { high = middle }
        }
        order.append(index)
        for position in (low..<order.count - 1).reversed() { order.swapAt(position, position + 1) }
    }

    /// Compares the next keys of two sources.
    private func compare(_ left: Int, _ right: Int) -> Int {
        sources[left].hits.compareKey(
            at: sources[left].next, with: sources[right].next, of: sources[right].hits)
    }

    private func version(of source: Int) -> Version {
        sources[source].hits.entries[sources[source].next].version
    }
}
