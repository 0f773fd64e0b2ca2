package import GrepvineDistCore

/// Support for searching the elements of a collection. An element may have several lines, so the
/// caller decides which elements are hits. The matching here ignores `inverted`.
extension LineMatcher {
    /// Returns the start offset of each matching line, in ascending order.
    package mutating func matchingLineOffsets(in text: [UInt8]) -> [Int] {
        unsafe finder.splitAtNUL(text).withUnsafeBytes { bytes in
            var lines = HitLineIterator(isInverted: false)
            var offsets: [Int] = []
            while let line = unsafe lines.next(in: bytes, &finder) {
                offsets.append(line.lowerBound)
            }
            return offsets
        }
    }

    /// Returns the ranges of the matches in all lines, in ascending order.
    package mutating func matchRanges(in text: [UInt8]) -> PackedMatches {
        finder.matchRanges(in: text)
    }
}

extension GrepQuery {
    /// Whether every document in scope is a hit whatever it contains, as in a key listing.
    package var selectsEveryDocument: Bool {
        pattern.isEmpty && options.inverted && !options.wholeWords && output == .keysWithoutMatch
            && !filter.examinesContent
    }
}
