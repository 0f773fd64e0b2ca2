package import GrepvineDistCore

/// The trigram index query for a grep: an AND of clauses, each an OR of case-folded strings. The
/// plan only excludes blocks; the matcher decides what actually matches.
package struct TrigramPlan: Sendable {
    /// One of the alternative strings that a match may contain, with its trigrams ordered by
    /// estimated frequency, rarest first.
    private struct Alternative {
        let text: [UInt8]
        let trigrams: [Trigram]
    }

    private let clauses: [[Alternative]]

    /// With at most this many candidate blocks, scanning them is cheaper than reading more posting
    /// lists.
    private static let fewCandidates = 2
    /// The maximum number of trigrams looked up for one string.
    private static let maxTrigrams = 32
    private static let maxClauses = 6
    /// If more than this fraction of a segment's blocks are candidates, the entire segment is
    /// scanned.
    private static let maxCandidateFraction = 0.6

    package init(_ query: GrepQuery) throws(PatternError) {
        guard query.requiresMatchingLine else {
            clauses = []
            return
        }
        let texts = RequiredStrings(try PatternParser.syntax(of: query)).usableClauses
        let all = texts.map { clause in
            clause.map {
                Alternative(text: $0, trigrams: Array(Trigram.all(of: $0).prefix(Self.maxTrigrams)))
            }
        }
        clauses = Array(all.sorted { Self.cost($0) < Self.cost($1) }.prefix(Self.maxClauses))
    }

    /// Returns the sort key of a clause, an OR of strings. Clauses with few strings and many
    /// trigrams are evaluated first.
    private static func cost(_ clause: [Alternative]) -> Int {
        clause.count * 64 - (clause.map(\.trigrams.count).min() ?? 0)
    }

    /// Whether the index cannot narrow the search, typically because no required string contains a
    /// trigram.
    package var isFullScan: Bool { clauses.isEmpty }

    /// Returns the blocks of a segment that may contain a match, or nil if the entire segment
    /// should be scanned.
    package func candidates(in index: TrigramIndexView) -> BlockSet? {
        guard !isFullScan else { return nil }
        var found = BlockSet(blockCount: index.blockCount, all: true)
        for (number, clause) in clauses.enumerated() {
            guard let blocks = Self.blocks(of: clause, in: index) else { return nil }
            found.formIntersection(blocks)
            if number + 1 < clauses.count, found.count <= Self.fewCandidates { break }
        }
        guard index.read(.unindexedMarker, into: &found) else { return nil }
        return Double(found.count) > Self.maxCandidateFraction * Double(index.blockCount)
            ? nil : found
    }

    private static func blocks(
        of clause: [Alternative], in index: TrigramIndexView
    ) -> BlockSet? {
        var union = BlockSet(blockCount: index.blockCount)
        for alternative in clause {
            guard let blocks = blocks(of: alternative, in: index) else { return nil }
            union.formUnion(blocks)
        }
        return union
    }

    private static func blocks(of alternative: Alternative, in index: TrigramIndexView) -> BlockSet?
    {
        var found: BlockSet?
        for trigram in alternative.trigrams {
            var blocks = BlockSet(blockCount: index.blockCount)
            guard index.read(trigram, into: &blocks) else { return nil }
            if let earlier = found { blocks.formIntersection(earlier) }
            found = blocks
            if blocks.count <= fewCandidates { break }
        }
        return found
    }
}

extension TrigramPlan: CustomStringConvertible {
    /// The plan with one clause per line. `\n` in a string represents the start or end of a line.
    package var description: String {
        guard !isFullScan else {
            return "scan: the pattern has no required string of three or more bytes"
        }
        return clauses.map { clause in
            let texts = clause.prefix(8).map { "\"\(Self.escaped($0.text))\"" }
            let rest = clause.count > 8 ? " or one of \(clause.count - 8) more" : ""
            return "index: " + texts.joined(separator: " or ") + rest
        }.joined(separator: "\n")
    }

    private static func escaped(_ text: [UInt8]) -> String {
        String(decoding: text, as: UTF8.self).replacing("\n", with: "\\n")
    }
}
