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
        var hits: [DocumentHit] = []
        var next = 0
        var isFinished = false
        /// The last key received from this source.
        var last: Key?

        var isEmpty: Bool { next == hits.count }
    }

    private var sources: [Source]
    /// The last key emitted. A duplicate that another source delivers later is dropped.
    package private(set) var lastKey: Key?
    /// The sources that had the last hit emitted, with the same version.
    package private(set) var lastSources: [Int] = []

    /// Adds another stream of hits to merge, for a node that takes over part of the search from
    /// another node.
    package mutating func addSource() { sources.append(Source()) }

    package init(sources count: Int) {
        sources = Array(repeating: Source(), count: count)
    }

    /// The unfinished sources that have no buffered hits.
    package var drainedSources: [Int] {
        sources.indices.filter { sources[$0].isEmpty && !sources[$0].isFinished }
    }

    private var isWaiting: Bool { sources.contains { $0.isEmpty && !$0.isFinished } }

    /// Whether all sources are finished and all hits have been emitted.
    package var isFinished: Bool { sources.allSatisfy { $0.isEmpty && $0.isFinished } }

    /// Returns whether hits of this source are buffered because another source might deliver an
    /// earlier key.
    package func hasBufferedHits(_ source: Int) -> Bool { !sources[source].isEmpty }

    /// The number of hits buffered because another source might deliver an earlier key.
    package var bufferedCount: Int { sources.reduce(0) { $0 + $1.hits.count - $1.next } }

    /// Adds a batch, whose keys must ascend and follow the source's earlier keys. Out-of-order hits
    /// are dropped, because they come from a peer and the stream guarantees order.
    package mutating func append(_ hits: [DocumentHit], from source: Int) {
        guard !sources[source].isFinished else { return }
        var remaining = Array(sources[source].hits[sources[source].next...])
        var last = sources[source].last
        for hit in hits where last.map({ $0 < hit.key }) ?? true {
            remaining.append(hit)
            last = hit.key
        }
        sources[source].hits = remaining
        sources[source].next = 0
        sources[source].last = last
    }

    /// Marks a source as finished. Its buffered hits are still emitted.
    package mutating func finish(_ source: Int) { sources[source].isFinished = true }

    /// Discards the buffered hits of a finished source.
    package mutating func discardBuffered(_ source: Int) {
        (sources[source].hits, sources[source].next) = ([], 0)
    }

    /// Returns the next hit in key order, or nil if none is left or a source in `drainedSources`
    /// must deliver first. If several sources have the same key, the highest version is returned.
    package mutating func next() -> DocumentHit? {
        while !isWaiting {
            guard let first = firstSource else { return nil }
            guard let hit = take(key(of: first)), hit.key != lastKey else { continue }
            lastKey = hit.key
            return hit
        }
        return nil
    }

    /// The source whose next hit has the lowest key.
    private var firstSource: Int? {
        var first: Int?
        for index in sources.indices where !sources[index].isEmpty {
            if let lowest = first, key(of: lowest) <= key(of: index) { continue }
            first = index
        }
        return first
    }

    private func key(of source: Int) -> Key { sources[source].hits[sources[source].next].key }

    private mutating func take(_ key: Key) -> DocumentHit? {
        var best: DocumentHit?
        for index in sources.indices where !sources[index].isEmpty && self.key(of: index) == key {
            let head = sources[index].hits[sources[index].next]
            sources[index].next += 1
            if best.map({ $0.version < head.version }) ?? true {
                best = head
                lastSources.removeAll(keepingCapacity: true)
            }
            if best?.version == head.version { lastSources.append(index) }
        }
        return best
    }
}
