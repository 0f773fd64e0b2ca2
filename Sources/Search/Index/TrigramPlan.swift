package import GrepvineDistCore

/// The trigram index query for a grep: an AND of clauses, each an OR of case-folded strings. The
/// plan only excludes blocks; the matcher decides what actually matches.
package struct TrigramPlan: Sendable {
    /// Strings of which a filter requires one somewhere in the document.
    private struct DocumentClause {
        /// Whether it comes from a required pattern, which any chunk of a collection may match.
        let isPattern: Bool
        let strings: [[UInt8]]
        let grams: [[Gram]]

        var source: String { isPattern ? "--and" : "the JSON path" }
    }

    /// The result of a plan in one index.
    package struct Candidates {
        /// The documents that may match or are unreadable, and the slices that may hold a matching
        /// line. It may include other documents that have such a slice.
        package var blocks: BlockSet
        /// The blocks whose own text may match. Other encoded strings need not be decoded.
        package var matching: BlockSet
        /// The documents that are known to be unreadable; nil if there are none.
        package var unreadable: BlockSet?
        /// The documents of unknown format, if the query reports them and there are any, and the
        /// documents that were candidates without them.
        package var unrecognized: (all: BlockSet, possible: BlockSet)?

        /// Creates the result that rules out none of `blocks`.
        package init(_ blocks: BlockSet) {
            self.blocks = blocks
            matching = blocks
        }
    }

    /// The strings of which a matching line contains one from each clause.
    private let lineClauses: [[[UInt8]]]
    /// The grams that every matching line contains.
    private var required: [Gram] = []
    /// For each clause with a choice, the grams of each string that are not in `required`.
    private var choices: [[[Gram]]] = []
    private var documentClauses: [DocumentClause] = []
    private let target: GrepQuery.Target
    private let reportsUnrecognized: Bool

    private static let maxClauses = 6

    package init(_ query: GrepQuery) throws(PatternError) {
        target = query.target
        reportsUnrecognized = query.reportedEncodings.contains(.unrecognized)
        let clauses =
            query.requiresMatchingLine && target != .keys && !query.hasLongPattern
            ? RequiredStrings(try PatternParser.syntax(of: query)).usableClauses : []
        lineClauses = Array(
            clauses.sorted { Self.cost($0) < Self.cost($1) }.prefix(Self.maxClauses))
        for clause in lineClauses { add(clause.map(Gram.all)) }
        let further = query.requiredSyntaxes.flatMap { RequiredStrings($0).usableClauses }
        require(further.sorted { Self.cost($0) < Self.cost($1) }, isPattern: true)
        // The index does not say which values are documents without decoding.
        guard target != .rawValues else { return }
        require(query.requiredJSONStrings.map { $0.map(Self.folded) }, isPattern: false)
    }

    private mutating func require(_ clauses: [[[UInt8]]], isPattern: Bool) {
        let all = clauses.map {
            DocumentClause(isPattern: isPattern, strings: $0, grams: $0.map(Gram.all))
        }
        let usable = all.filter { !$0.strings.isEmpty && !$0.grams.contains(where: \.isEmpty) }
        documentClauses += usable.prefix(Self.maxClauses)
    }

    private mutating func add(_ alternatives: [[Gram]]) {
        required += alternatives[0].filter { gram in
            !required.contains(gram) && alternatives.allSatisfy { $0.contains(gram) }
        }
        let rest = alternatives.map { $0.filter { !required.contains($0) } }
        if !rest.contains(where: \.isEmpty) { choices.append(rest) }
    }

    private static func folded(_ string: [UInt8]) -> [UInt8] {
        // Invalid UTF-8 has no certain grams, so such a string stays empty.
        let scalars = (String(validating: string, as: UTF8.self) ?? "").unicodeScalars
        return scalars.flatMap { UTF8Decoding.bytes(of: CaseFoldTable.shared.folded($0.value)) }
    }

    /// Returns the sort key of a clause, an OR of strings. Clauses with few and long strings are
    /// evaluated first.
    private static func cost(_ clause: [[UInt8]]) -> Int {
        clause.count * 64 - min(63, clause.map(\.count).min() ?? 0)
    }

    /// Whether the index cannot narrow the search, typically because no required string contains a
    /// trigram.
    package var isFullScan: Bool { lineClauses.isEmpty && documentClauses.isEmpty }

    /// Returns whether a segment lacks a required gram, so that it has no candidates. The time does
    /// not depend on the segment's size.
    package func rulesOut(_ index: TrigramIndexView) -> Bool {
        func lacks(_ grams: [Gram]) -> Bool { !grams.allSatisfy(index.mayContain) }
        guard index.isAllReadable, !reportsUnrecognized || index.unrecognized.count == 0 else {
            return false
        }
        return lacks(required) || choices.contains { $0.allSatisfy(lacks) }
            || documentClauses.contains {
                ($0.isPattern ? index.partial : index.opaque).count == 0
                    && $0.grams.allSatisfy(lacks)
            }
    }

    /// Returns the candidates among the documents in `ranges` and all slices.
    package func candidates(among ranges: [Range<Int>], in index: TrigramIndexView) -> Candidates {
        let slices = index.documentCount..<index.blockCount
        let all = BlockSet(blockCount: index.blockCount, ranges + [slices])
        var candidates = Candidates(all)
        if !isFullScan || target.isListing, !ranges.allSatisfy(\.isEmpty) {
            candidates = (try? narrow(all, slices: slices, in: index)) ?? candidates
        }
        guard reportsUnrecognized, index.unrecognized.count > 0 else { return candidates }
        var unrecognized = BlockSet(blockCount: index.blockCount)
        unrecognized.insert(bitsOf: index.unrecognized)
        unrecognized.formIntersection(all)
        candidates.unrecognized = (unrecognized, candidates.blocks)
        candidates.blocks.formUnion(unrecognized)
        return candidates
    }

    private func narrow(_ all: BlockSet, slices: Range<Int>, in index: TrigramIndexView)
        throws(CandidateFilter.CorruptIndex) -> Candidates
    {
        let filter = CandidateFilter(index: index)
        let unreadable = try filter.blocks(in: index.unreadable, among: all)
        if target == .unreadableValues { return Candidates(unreadable) }
        if target == .unrecognizedValues { return Candidates(BlockSet(blockCount: all.blockCount)) }
        var found = all
        filter.keep(required, in: &found)
        for choice in choices where !found.isEmpty { filter.keep(anyOf: choice, in: &found) }
        var candidates = Candidates(found)
        try filter.addDocumentsOfSlices(in: &found)
        for clause in documentClauses where !found.isEmpty {
            // The string need not be in the slice that holds the matching line.
            var passing = found
            passing.insert(slices)
            filter.keep(anyOf: clause.grams, in: &passing)
            if clause.isPattern {
                passing.formUnion(try filter.blocks(in: index.partial, among: found))
            } else {
                passing.insert(bitsOf: index.opaque)
            }
            try filter.addDocumentsOfSlices(in: &passing)
            passing.insert(slices)
            found.formIntersection(passing)
        }
        if !unreadable.isEmpty {
            found.formUnion(unreadable)
            candidates.unreadable = unreadable
        }
        candidates.blocks = found
        return candidates
    }
}

extension TrigramPlan: CustomStringConvertible {
    /// The plan with one clause per line. `\n` in a string represents the start or end of a line.
    package var description: String {
        guard !isFullScan else {
            return "scan: the pattern has no required string of three or more bytes"
        }
        let lines =
            lineClauses.map { "index: " + Self.description(of: $0) }
            + documentClauses.map { "index, for \($0.source): \(Self.description(of: $0.strings))" }
        return lines.joined(separator: "\n")
    }

    private static func description(of clause: [[UInt8]]) -> String {
        let strings = clause.prefix(8).map { String(decoding: $0, as: UTF8.self) }
        let texts = strings.map { "\"" + $0.replacing("\n", with: "\\n") + "\"" }
        let rest = clause.count > 8 ? " or one of \(clause.count - 8) more" : ""
        return texts.joined(separator: " or ") + rest
    }
}
