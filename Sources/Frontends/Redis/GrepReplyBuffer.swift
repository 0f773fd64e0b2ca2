import GrepvineDistCore

/// Buffers the hits of one GREP command until the search ends. A RESP array starts with its length,
/// so the reply cannot be streamed.
final class GrepReplyBuffer {
    let query: GrepQuery
    let includesTimes: Bool
    private let started: Instant
    private(set) var hits = HitList()
    /// Estimated size of the reply in bytes.
    private(set) var size = 0
    /// True if hits were dropped to keep the reply within its size limit.
    private(set) var isTruncated = false
    /// The last matching line included, if the reply holds only part of a single document;
    /// otherwise 0.
    private var lastLine = 0
    private(set) var summary: GrepSummary?
    private(set) var elapsed = Duration.zero

    init(_ query: GrepQuery, includesTimes: Bool, started: Instant) {
        self.query = query
        self.includesTimes = includesTimes
        self.started = started
    }

    /// Adds documents while they fit in `capacity` bytes, and returns false once one does not. If
    /// even the first document does not fit, it is truncated at a line boundary.
    ///
    /// - Parameter isOnlyBuffer: True if no other grep of the connection uses any capacity. At
    ///   least one matching line is then included, so that paging makes progress.
    func add(_ newHits: HitList, capacity: Int, isOnlyBuffer: Bool) -> Bool {
        guard !isTruncated else { return false }
        var remaining = capacity
        for index in newHits.indices {
            let bytes = Self.size(of: newHits.entries[index])
            guard bytes <= remaining else {
                isTruncated = true
                if hits.isEmpty, query.output == .lines {
                    hits.append(index, of: newHits)
                    truncateOnlyHit(capacity: remaining, isOnlyBuffer: isOnlyBuffer)
                }
                return false
            }
            remaining -= bytes
            size += bytes
            hits.append(index, of: newHits)
        }
        return true
    }

    private func truncateOnlyHit(capacity: Int, isOnlyBuffer: Bool) {
        let hit = hits.entries[0]
        let perLine = hit.keyLength + Self.overhead
        var remaining = capacity - perLine
        var count = 0
        hits.bytes.withUnsafeBytes { bytes in
            var lines = HitLineReader(hit.lines(in: bytes))
            while let line = lines.next() {
                remaining -= line.text.count + perLine
                guard remaining >= 0 else { break }
                if line.isMatch { count += 1 }
            }
        }
        if isOnlyBuffer { count = max(count, 1) }
        guard count > 0 else { return hits.removeLast() }
        lastLine = hits.keepFirst(count, after: query.contextAfter)
        // The reply repeats the key, so the context of one line can be of any size.
        if Self.size(of: hits.entries[0]) > 2 * HitList.maxHitBytes {
            lastLine = hits.keepFirstWithoutContext()
        }
        size += Self.size(of: hits.entries[hits.count - 1])
    }

    /// Records the summary. If the reply was truncated, `cursor` encodes the position after the
    /// last document or line included. Groups beyond `capacity` bytes make the count incomplete.
    func finish(
        _ summary: GrepSummary, capacity: Int, now: Instant, cursor: (GrepPosition) -> String?
    ) {
        var summary = summary
        if isTruncated {
            summary.limitReached = true
            let last = hits.entries.last?.totals
            var position = hits.lastPosition(in: query.order) ?? GrepPosition(key: GrepvineKey([]))
            position.line = lastLine
            position.matchingLines = lastLine > 0 ? last?.matchingLines ?? 0 : 0
            summary.cursor = last == nil && query.cursor != nil ? query.cursor : cursor(position)
        }
        size += summary.counts.reduce(0) { $0 + Self.size(of: $1) }
        while size > capacity, query.grouping != .total, let group = summary.counts.popLast() {
            size -= Self.size(of: group)
            summary.reasons.insert(.groups)
        }
        self.summary = summary
        elapsed = now - started
    }

    /// Returns a hit's key as the client names it, without the database's prefix.
    func name(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard let wanted = query.database, wanted != 0 else { return key }
        let (database, start) = DatabaseKeyPrefix.split(key.bytes)
        return database == wanted ? UnsafeRawBufferPointer(rebasing: key[start...]) : key
    }

    var matchingLines: Int { hits.entries.reduce(0) { $0 &+ $1.totals.matchingLines } }

    /// The reply repeats the key for every line, and for the encodings.
    private static func size(of hit: HitList.Entry) -> Int {
        let copies = hit.lineCount + (hit.totals.encodings.isEmpty ? 1 : 2)
        return (hit.keyLength + overhead) * copies + hit.textLength
    }

    private static func size(of group: GrepCount) -> Int { group.value.count + 32 }

    /// Bytes added to the size of each line, apart from the key.
    private static let overhead = 64
}
