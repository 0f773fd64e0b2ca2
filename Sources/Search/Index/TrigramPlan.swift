package import GrepvineDistCore

/// The trigram index query for a grep: an AND of clauses, each an OR of case-folded strings. The
/// plan only excludes blocks; the matcher decides what actually matches.
package struct TrigramPlan: Sendable {
    /// One string of a clause and its trigrams, ordered by estimated frequency, rarest first.
    private struct Alternative {
        let text: [UInt8]
        let grams: [Gram]
    }

    private let clauses: [[Alternative]]

    /// With at most this many candidate blocks, scanning them is cheaper than reading more posting
    /// lists.
    private static let few = 2
    /// The maximum number of trigrams looked up for one string.
    private static let mostGrams = 32
    private static let mostClauses = 6
    /// If more than this fraction of a segment's blocks are candidates, the entire segment is
    /// scanned.
    private static let worthwhileShare = 0.6

    package init(_ query: GrepQuery) throws(PatternError) {
        guard query.isDecidedByLines else {
            clauses = []
            return
        }
        let texts = RequiredTexts(try PatternParser.syntax(of: query)).usableClauses
        let all = texts.map { clause in
            clause.map {
                Alternative(text: $0, grams: Array(Gram.all(of: $0).prefix(Self.mostGrams)))
            }
        }
        clauses = Array(all.sorted { Self.cost($0) < Self.cost($1) }.prefix(Self.mostClauses))
    }

    /// Returns a clause's sort key. Clauses with few alternatives and many trigrams are evaluated
    /// first.
    private static func cost(_ clause: [Alternative]) -> Int {
        clause.count * 64 - (clause.map(\.grams.count).min() ?? 0)
    }

    /// Whether the index cannot narrow the search, typically because no required string contains a
    /// trigram.
    package var isScan: Bool { clauses.isEmpty }

    /// Returns the blocks of a segment that may contain a match, or nil if the entire segment
    /// should be scanned.
    package func candidates(in index: SegmentIndex) -> UnitSet? {
        guard !isScan else { return nil }
        var found = UnitSet(units: index.units, all: true)
        for (number, clause) in clauses.enumerated() {
            guard let units = Self.units(of: clause, in: index) else { return nil }
            found.formIntersection(units)
            if number + 1 < clauses.count, found.count <= Self.few { break }
        }
        guard index.read(.opaque, into: &found) else { return nil }
        return Double(found.count) > Self.worthwhileShare * Double(index.units) ? nil : found
    }

    private static func units(
        of clause: [Alternative], in index: SegmentIndex
    ) -> UnitSet? {
        var union = UnitSet(units: index.units)
        for alternative in clause {
            guard let units = units(of: alternative, in: index) else { return nil }
            union.formUnion(units)
        }
        return union
    }

    private static func units(of alternative: Alternative, in index: SegmentIndex) -> UnitSet? {
        var found: UnitSet?
        for gram in alternative.grams {
            var units = UnitSet(units: index.units)
            guard index.read(gram, into: &units) else { return nil }
            if let earlier = found { units.formIntersection(earlier) }
            found = units
            if units.count <= few { break }
        }
        return found
    }
}

extension TrigramPlan: CustomStringConvertible {
    /// The plan with one clause per line. `\n` in a string represents the start or end of a line.
    package var description: String {
        guard !isScan else { return "scan: the pattern has no required string of three or more bytes" }
        return clauses.map { clause in
            let texts = clause.prefix(8).map { "\"\(Self.shown($0.text))\"" }
            let rest = clause.count > 8 ? " or one of \(clause.count - 8) more" : ""
            return "index: " + texts.joined(separator: " or ") + rest
        }.joined(separator: "\n")
    }

    private static func shown(_ text: [UInt8]) -> String {
        String(decoding: text, as: UTF8.self).replacing("\n", with: "\\n")
    }
}
