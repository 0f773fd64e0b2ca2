package import GrepvineDistCore

/// Support for searching many documents in one pass. If the pattern has a prefilter, it runs over a
/// contiguous memory region, including the bytes between documents. The caller ignores candidates
/// outside documents.
extension LineMatcher {
    /// The pattern's prefilter, or nil if it has none and each document must be searched
    /// separately.
    package var regionPrefilter: RegionPrefilter? {
        switch finder.strategy {
        case .literal(_, let scanner): RegionPrefilter(prefilter: .literals(scanner))
        case .prefiltered(let prefilter): RegionPrefilter(prefilter: prefilter)
        case .everyLine, .automaton: nil
        }
    }

    /// Verifies a prefilter candidate at `offset`, and returns whether its line matches and where
    /// to resume. `lines` must be complete lines of one document.
    package mutating func verify(
        around offset: Int, in lines: UnsafeRawBufferPointer
    ) -> (isMatch: Bool, next: Int) {
        if case .literal = finder.strategy {
            return (true, unsafe lines.lineFeed(from: offset, to: lines.count) + 1)
        }
        return unsafe finder.verify(around: offset, in: lines, from: 0)
    }

    /// Counts the matching lines in `lines`, which must be complete lines of one document, up to
    /// `limit`.
    package mutating func count(in lines: UnsafeRawBufferPointer, upTo limit: Int) -> Int {
        var hits = HitLineIterator(isInverted: false)
        return unsafe hits.count(in: lines, upTo: limit, &finder)
    }

    /// Returns whether any line matches in `lines`, which must be complete lines of one document.
    package mutating func hasMatchingLine(in lines: UnsafeRawBufferPointer) -> Bool {
        var hits = HitLineIterator(isInverted: false)
        return unsafe hits.next(in: lines, &finder) != nil
    }

    /// Returns whether a document's hit needs only its count of matching lines: the query asks for
    /// counts or keys, has no JSON filter, and is not affected by a NUL byte in the document.
    package func needsOnlyLineCount(_ document: UnsafeRawBufferPointer) -> Bool {
        guard query.output == .lineCounts || query.output == .keys, jsonFilter == nil else {
            return false
        }
        return unsafe query.binary == .text || BinaryDetectionCutoff.firstNUL(in: document) == nil
    }
}

extension GrepQuery {
    /// Whether a document can be a hit only if one of its lines matches on its own, so that lines
    /// can be searched independently of their document.
    package var requiresMatchingLine: Bool {
        guard !options.inverted, output != .keysWithoutMatch else { return false }
        return binary == .text || binary == .skip
    }
}

/// Scans a memory region, across document boundaries, for the bytes that every match must contain.
package struct RegionPrefilter: Sendable {
    fileprivate let prefilter: LineFinder.Prefilter

    /// The maximum number of bytes needed to recognise a candidate.
    package var maxLength: Int { prefilter.maxLength }

    /// Returns the offset of the leftmost candidate that lies entirely within `start..<end`.
    package func next(in region: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        unsafe prefilter.first(in: region, from: start, to: end)
    }
}
