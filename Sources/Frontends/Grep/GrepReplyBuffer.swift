import GrepvineDistCore
import GrepvineEngine

/// Buffers the hits of one GREP command until the search ends. A RESP array starts with its length,
/// so the reply cannot be streamed.
final class GrepReplyBuffer {
    let query: GrepQuery
    private let started: Instant
    private(set) var hits: [DocumentHit] = []
    /// Estimated size of the reply in bytes.
    private(set) var size = 0
    /// True if hits were dropped to keep the reply within its size limit.
    private(set) var isTruncated = false
    /// The last matching line included, if the reply holds only part of a single document;
    /// otherwise 0.
    private var lastLine = 0
    private(set) var summary: GrepSummary?
    private(set) var elapsed = Duration.zero

    init(_ query: GrepQuery, started: Instant) {
        self.query = query
        self.started = started
    }

    /// Adds documents while they fit in `capacity` bytes, and returns false once one does not. If
    /// even the first document does not fit, it is truncated at a line boundary.
    ///
    /// - Parameter isOnlyBuffer: True if no other grep of the connection uses any capacity. At
    ///   least one matching line is then included, so that paging makes progress.
    func add(_ newHits: [DocumentHit], capacity: Int, isOnlyBuffer: Bool) -> Bool {
        guard !isTruncated else { return false }
        var remaining = capacity
        for hit in newHits {
            let bytes = Self.size(of: hit)
            guard bytes <= remaining else {
                isTruncated = true
                if hits.isEmpty {
                    addPrefix(of: hit, capacity: remaining, isOnlyBuffer: isOnlyBuffer)
                }
                return false
            }
            remaining -= bytes
            size += bytes
            hits.append(hit)
        }
        return true
    }

    private func addPrefix(of hit: DocumentHit, capacity: Int, isOnlyBuffer: Bool) {
        guard query.output == .lines else { return }
        let perLine = Self.overhead(of: hit)
        var remaining = capacity - perLine
        var count = 0
        for line in hit.lines {
            remaining -= line.text.count + perLine
            guard remaining >= 0 else { break }
            if line.isMatch { count += 1 }
        }
        if isOnlyBuffer { count = max(count, 1) }
        guard count > 0 else { return }
        var part = hit
        lastLine = part.keepFirst(count, after: query.contextAfter)
        size += Self.size(of: part)
        hits.append(part)
    }

    /// Records the summary. If the reply was truncated, `cursor` encodes the position after the
    /// last document or line included.
    func finish(_ summary: GrepSummary, now: Instant, cursor: (GrepPosition) -> String?) {
        var summary = summary
        if isTruncated {
            summary.limitReached = true
            let last = hits.last
            summary.cursor =
                last == nil && query.cursor != nil
                ? query.cursor
                : cursor(
                    GrepPosition(
                        key: last?.key ?? Key([]), line: lastLine,
                        matchingLines: lastLine > 0 ? last?.matchingLines ?? 0 : 0))
        }
        self.summary = summary
        elapsed = now - started
    }

    /// Returns the key of a hit as the client names it, without the database's prefix.
    func name(of hit: DocumentHit) -> [UInt8] {
        DatabaseKeyPrefix.name(of: hit.key.bytes, in: query.database ?? 0) ?? hit.key.bytes
    }

    var matchingLines: Int { hits.reduce(0) { $0 + $1.matchingLines } }

    private static func size(of hit: DocumentHit) -> Int {
        let perLine = overhead(of: hit)
        return hit.lines.reduce(perLine) { $0 + $1.text.count + perLine }
    }

    /// Bytes added to the size of each line, because the reply repeats the key for every line.
    private static func overhead(of hit: DocumentHit) -> Int { hit.key.bytes.count + 64 }
}
