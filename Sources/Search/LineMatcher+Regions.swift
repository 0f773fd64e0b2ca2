package import GrepvineDistCore

/// Support for ruling out documents, or parts of them, before `search` builds their hits.
///
/// The results are exact for a document without a NUL byte. Where a NUL byte can end a line, they
/// may include a document that `search` then rejects, but never omit one.
extension LineMatcher {
    /// A scanner for bytes that every hit contains, or nil if there are none.
    package var prefilter: Prefilter? { query.requiresMatchingLine ? finder.prefilter : nil }

    /// A scanner for bytes that the stored form of every matching element of a collection contains,
    /// or nil if collections have to be decoded first.
    package var elementPrefilter: Prefilter? {
        prefilter?.findsEscapedElements == true ? prefilter : nil
    }

    /// Returns true if a value is serialized, and has no hit whatever its document is.
    package mutating func rulesOut(serialized value: UnsafeRawBufferPointer) -> Bool {
        unsafe query.requiresMatchingLine && finder.serializedPrefilter?.rulesOut(value) == true
    }

    /// Whether the JSON path may take long even for a small document.
    package var hasCostlyPath: Bool { !jsonFilter.isEmpty && !jsonFilter.hasFastPath }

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
