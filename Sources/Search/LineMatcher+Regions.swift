package import GrepvineDistCore

/// Support for ruling out documents, or parts of them, before `search` builds their hits.
///
/// The results are exact for a document without a NUL byte. Where a NUL byte can end a line, they
/// may include a document that `search` then rejects, but never omit one.
extension LineMatcher {
    /// The pattern's prefilter, or nil if it has none.
    package var regionPrefilter: RegionPrefilter? {
        switch finder.strategy {
        case .literal(let scanner): RegionPrefilter(.literals(scanner))
        case .prefiltered(let prefilter): RegionPrefilter(prefilter)
        case .everyLine, .automaton: nil
        }
    }

    /// A scanner for bytes that the stored form of every matching element of a collection contains,
    /// or nil if collections have to be decoded first.
    package var elementPrefilter: RegionPrefilter? {
        guard query.requiresMatchingLine, let prefilter = regionPrefilter else { return nil }
        return prefilter.findsEscapedElements ? prefilter : nil
    }

    /// Counts the matching lines in `lines`, which must be complete lines of one document, up to
    /// `limit`.
    package mutating func count(in lines: UnsafeRawBufferPointer, upTo limit: Int) -> Int {
        let count = unsafe finder.count(in: lines, upTo: limit)
        return unsafe count == 0 && mayMatchAtNUL && hasNUL(lines) ? 1 : count
    }

    /// Whether a NUL byte can satisfy an assertion such as `^`, because it ends a line.
    private var mayMatchAtNUL: Bool { query.endsLinesAtNUL && !finder.hasNoAssertions }

    private func hasNUL(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe BinaryDetectionCutoff.firstNUL(in: bytes) != nil
    }

    /// Returns whether a document's hit needs only its count of matching lines: the query asks for
    /// counts or keys, has no JSON filter, and is not affected by a NUL byte in the document.
    package func needsOnlyLineCount(_ document: UnsafeRawBufferPointer) -> Bool {
        guard query.output == .lineCounts || query.output == .keys, jsonFilter.isEmpty else {
            return false
        }
        return unsafe query.binary == .text || !hasNUL(document)
    }
}

extension GrepQuery {
    /// Whether a document can be a hit only if one of its lines matches on its own, so that lines
    /// can be searched independently of their document.
    package var requiresMatchingLine: Bool { !options.inverted && output != .keysWithoutMatch }

    var endsLinesAtNUL: Bool { binary == .report || binary == .splitAtNUL }
}

/// Scans a memory region, such as the stored form of a collection, for the bytes that every match
/// must contain.
package struct RegionPrefilter: Sendable {
    private let prefilter: Prefilter
    /// Whether the prefilter finds every match in a collection although its elements are escaped.
    package let findsEscapedElements: Bool

    fileprivate init(_ prefilter: Prefilter) {
        self.prefilter = prefilter
        findsEscapedElements = !prefilter.seeksEscapedBytes
    }

    /// Returns the offset of the leftmost candidate that lies entirely within `start..<end`.
    package func next(in region: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
        unsafe prefilter.first(in: region, from: start, to: end)
    }
}
