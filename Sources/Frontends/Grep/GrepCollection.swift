import GrepvineDistCore
import GrepvineEngine

/// The hits of one GREP of a Redis client until the last has come: a reply begins with its length,
/// so it cannot leave before.
final class GrepCollection {
    let query: GrepQuery
    private let started: Instant
    private(set) var hits: [DocumentHit] = []
    /// About so many bytes of reply.
    private(set) var size = 0
    /// Hits were left out because the reply would have become too large.
    private(set) var isCut = false
    /// The last matching line of the only document, when that has more.
    private var lastLine = 0
    private(set) var summary: GrepSummary?
    private(set) var elapsed = Duration.zero

    init(_ query: GrepQuery, started: Instant) {
        self.query = query
        self.started = started
    }

    /// Keeps documents as long as there is room for their hits; false when there is none. One that
    /// is too long for a whole reply is cut at a line.
    ///
    /// - Parameter isAlone: nothing else takes room, so that waiting would bring no more.
    func add(_ more: [DocumentHit], room: Int, isAlone: Bool) -> Bool {
        guard !isCut else { return false }
        var left = room
        for hit in more {
            let bytes = Self.size(of: hit)
            guard bytes <= left else {
                isCut = true
                if hits.isEmpty { addPart(of: hit, room: left, isAlone: isAlone) }
                return false
            }
            left -= bytes
            size += bytes
            hits.append(hit)
        }
        return true
    }

    private func addPart(of hit: DocumentHit, room: Int, isAlone: Bool) {
        guard query.output == .lines else { return }
        let perLine = Self.overhead(of: hit)
        var left = room - perLine
        var count = 0
        for line in hit.lines {
            left -= line.text.count + perLine
            guard left >= 0 else { break }
            if line.isMatch { count += 1 }
        }
        if isAlone { count = max(count, 1) }
        guard count > 0 else { return }
        var part = hit
        lastLine = part.keepFirst(count, after: query.after)
        size += Self.size(of: part)
        hits.append(part)
    }

    /// `cursor` goes on behind a document, or behind a line of it.
    func end(_ summary: GrepSummary, now: Instant, cursor: (GrepPosition) -> String?) {
        var summary = summary
        if isCut {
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

    var matchingLines: Int { hits.reduce(0) { $0 + $1.matchingLines } }

    private static func size(of hit: DocumentHit) -> Int {
        let perLine = overhead(of: hit)
        return hit.lines.reduce(perLine) { $0 + $1.text.count + perLine }
    }

    /// Extra bytes counted for each line, which carries the key with it.
    private static func overhead(of hit: DocumentHit) -> Int { hit.key.bytes.count + 64 }
}
