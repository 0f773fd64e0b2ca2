package import GrepvineDistCore

/// A changing set of queries, with a shared prefilter that finds those that may match a document
/// (docs/design/change-feed.md). It never omits a query that has a hit.
///
/// Queries with required literals share a `LiteralSetScanner`, and other small patterns share a
/// `PatternUnion`. The rest, such as inverted searches and those of key names, are candidates for
/// every document.
package struct PatternSet: Sendable {
    /// Literals of which every hit contains one.
    private struct Requirement {
        let literals: [[UInt8]]
        /// Whether the literals come from the JSON path, so that escapes can spell them otherwise.
        var isJSON = false

        var shortest: Int { literals.lazy.map(\.count).min() ?? 0 }

        /// Whether a collection stores the literals unchanged.
        var survivesEscaping: Bool {
            !isJSON && !literals.joined().contains { $0 == 9 || $0 == 10 || $0 == 0x5c }
        }
    }

    private struct Member {
        /// The alternatives for the shared scanner, the one in use first.
        var requirements: [Requirement]
        var isInUnion = false
        /// The candidates without a hit since the last review.
        var misses = 0
        /// Whether the last review replaced the requirement, so that `misses` may concern the old
        /// one.
        var wasRotated = false
    }

    private var members: [Member?] = []
    private var union = PatternUnion()
    private var scanner = LiteralSetScanner([])
    /// Whether `scanner` and the lists below predate a change of `members`.
    private var isStale = false
    /// The number of times that `scanner` has been built.
    package private(set) var generation = 0
    /// The members whose queries decode values.
    package private(set) var decoding: Set<Int> = []
    /// The members that `scanner` looks for.
    private var scanned: [Int] = []
    /// The members that are candidates for every string, for every string with a backslash, and
    /// for every collection.
    private var unfiltered: [Int] = []
    private var unfilteredWithEscapes: [Int] = []
    private var unfilteredInCollections: [Int] = []
    /// The number of documents so far, and for each member the last for which it was a candidate.
    private var documents = 0
    private var lastDocuments: [Int] = []
    private var nextReview = Self.reviewInterval

    /// The number of documents between reviews of the literals in use.
    private static let reviewInterval = 4096
    /// The number of misses in one interval at which a member tries its next literals.
    private static let maxMisses = reviewInterval / 32

    package init() {}

    /// The numbers of all members.
    package var all: [Int] { members.indices.filter { members[$0] != nil } }

    /// A test that covers all members; nil if one has no literal, or if the members have changed
    /// since the last search.
    package var prefilter: LiteralPrefilter? {
        guard !isStale, scanned.count == all.count else { return nil }
        return LiteralPrefilter(
            scanner: scanner, passesEscapes: !unfilteredWithEscapes.isEmpty,
            passesOtherForms: !decoding.isEmpty)
    }

    /// Adds a query and returns its number, which is the lowest one not in use.
    package mutating func insert(_ query: GrepQuery) throws(PatternError) -> Int {
        let syntax = query.hasLongPattern ? .empty : try PatternParser.syntax(of: query)
        var member = Member(requirements: Self.requirements(of: query, syntax))
        let number = members.firstIndex { $0 == nil } ?? members.count
        if number == members.count {
            members.append(nil)
            lastDocuments.append(0)
        }
        let positions = syntax.positions(upTo: PatternUnion.maxPositions + 1)
        if member.requirements.isEmpty, query.requiresMatchingLine, query.target != .keys,
            (1...PatternUnion.maxPositions).contains(positions)
        {
            union.insert(number, syntax)
            member.isInUnion = true
        }
        if query.decodesValues { decoding.insert(number) }
        members[number] = member
        isStale = true
        return number
    }

    package mutating func remove(_ member: Int) {
        members[member] = nil
        isStale = true
        union.remove(member)
        decoding.remove(member)
    }

    /// Records that a member had no hit in some documents for which it was a candidate.
    package mutating func addMisses(_ count: Int, of member: Int) {
        members[member]?.misses += count
    }

    /// Calls `found` once with each member that may match a string, and the index of that string's
    /// range in `buffer`.
    package mutating func findCandidates(
        in buffer: UnsafeRawBufferPointer, at ranges: [Range<Int>], _ found: (Int, Int) -> Void
    ) {
        update()
        var candidates: [Int] = []
        for (index, range) in ranges.enumerated() {
            let text = unsafe UnsafeRawBufferPointer(rebasing: buffer[range])
            documents += 1
            if unsafe !scan(text, &candidates) {
                candidates = scanned
            } else if !unfilteredWithEscapes.isEmpty,
                unsafe text.first(of: 0x5c, from: 0, to: text.count) < text.count
            {
                candidates += unfilteredWithEscapes.filter { lastDocuments[$0] != documents }
            }
            while let member = candidates.popLast() { found(member, index) }
        }
        for member in unfiltered {
            for index in ranges.indices { found(member, index) }
        }
        unsafe union.findCandidates(in: buffer, at: ranges, found)
    }

    /// Returns the members that may match a text as it is, or without its JSON escapes.
    package mutating func candidates(inSpellingsOf text: UnsafeRawBufferPointer) -> Set<Int> {
        var found: Set<Int> = []
        func add(_ text: UnsafeRawBufferPointer) {
            unsafe findCandidates(in: text, at: [0..<text.count]) { member, _ in
                found.insert(member)
            }
        }
        unsafe add(text)
        if !decoding.isEmpty { unsafe JSONEscapes.forEachSpelling(of: text, add) }
        return found
    }

    /// Returns the members that may match a collection, given its stored records.
    package mutating func candidates(inEscaped parts: [UnsafeRawBufferPointer]) -> [Int] {
        update()
        documents += 1
        var candidates: [Int] = []
        for index in unsafe parts.indices {
            guard unsafe scan(parts[index], &candidates) else { return all }
        }
        return candidates + unfilteredInCollections.filter { lastDocuments[$0] != documents }
    }

    private mutating func update() {
        if documents >= nextReview { review() }
        if isStale { rebuild() }
    }

    @inline(__always)
    private mutating func scan(_ text: UnsafeRawBufferPointer, _ candidates: inout [Int]) -> Bool {
        unsafe scanner.scan(text, number: documents, &lastDocuments, into: &candidates)
    }

    /// Replaces the literals that are common in the documents with a member's next ones.
    private mutating func review() {
        nextReview = documents + Self.reviewInterval
        for number in members.indices {
            guard var member = members[number] else { continue }
            member.wasRotated =
                !member.wasRotated && member.misses > Self.maxMisses
                && member.requirements.count > 1
            if member.wasRotated {
                member.requirements.append(member.requirements.removeFirst())
                isStale = true
            }
            member.misses = 0
            members[number] = member
        }
    }

    private mutating func rebuild() {
        isStale = false
        generation += 1
        scanned = []
        unfiltered = []
        unfilteredWithEscapes = []
        unfilteredInCollections = []
        var literals: [(bytes: [UInt8], owner: Int)] = []
        for case (let number, let member?) in members.enumerated() {
            let requirement = member.requirements.first
            if requirement?.survivesEscaping != true { unfilteredInCollections.append(number) }
            if requirement?.isJSON == true { unfilteredWithEscapes.append(number) }
            if requirement != nil { scanned.append(number) }
            if requirement == nil, !member.isInUnion { unfiltered.append(number) }
            for bytes in requirement?.literals ?? [] { literals.append((bytes, number)) }
        }
        scanner = LiteralSetScanner(literals)
    }

    /// Returns the requirements that the shared scanner can use, those with long literals first.
    private static func requirements(of query: GrepQuery, _ syntax: RegexAST) -> [Requirement] {
        guard query.target != .keys else { return [] }
        let syntaxes = (query.requiresMatchingLine ? [syntax] : []) + query.requiredSyntaxes
        let lists = syntaxes.flatMap { RequiredByteSequences.literals(of: $0, foldsCase: true) }
        let ofPattern = lists.map { Requirement(literals: $0) }
        let ofPath = query.requiredJSONStrings.map { Requirement(literals: $0, isJSON: true) }
        return (ofPattern + ofPath).filter { $0.shortest >= LiteralSetScanner.minLength }.sorted {
            min($0.shortest, LiteralSetScanner.idealLength)
                > min($1.shortest, LiteralSetScanner.idealLength)
        }
    }
}
