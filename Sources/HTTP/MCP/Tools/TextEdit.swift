import GrepvineDistCore
import GrepvineNodeCore

/// The replacement of exact bytes in a document. Occurrences do not overlap.
struct TextEdit {
    private let old: [UInt8]
    private let new: [UInt8]
    private let replacesAll: Bool
    /// For each prefix of `old`, the length of its longest proper prefix that is also its suffix.
    /// With it the search is linear for any input (Knuth, Morris and Pratt, 1977).
    private var borders: [Int32] = [0]

    init(old: [UInt8], new: [UInt8], replacesAll: Bool) throws(GrepvineError) {
        guard !old.isEmpty else { throw .badArgument("old_text must not be empty") }
        self.old = old
        self.new = new
        self.replacesAll = replacesAll
        var matched = 0
        for byte in old.dropFirst() {
            matched = advance(matched, byte)
            borders.append(Int32(matched))
        }
    }

    /// Returns the edited document and the number of replacements.
    func applied(to value: [UInt8]) throws(GrepvineError) -> (value: [UInt8], count: Int) {
        var count = 0
        forEachOccurrence(in: value) { _ in count += 1 }
        guard count > 0 else {
            throw .notApplied(
                GrepvineError.Code(rawValue: "no-match"), "old_text does not occur in the document")
        }
        guard count == 1 || replacesAll else {
            throw .notApplied(
                GrepvineError.Code(rawValue: "ambiguous-match"),
                "old_text occurs \(count) times: add surrounding text, or set replace_all")
        }
        let size = value.count + count * (new.count - old.count)
        let limit = ClusterSetting.valueSizeRange.upperBound
        guard size <= limit else {
            throw .notApplied(
                .tooLarge, "the document would be \(size) bytes, the limit is \(limit)")
        }
        var edited = [UInt8]()
        var copied = 0
        edited.reserveCapacity(size)
        forEachOccurrence(in: value) { end in
            edited += value[copied..<end - old.count]
            edited += new
            copied = end
        }
        edited += value[copied...]
        return (edited, count)
    }

    /// Calls `body` with the offset after each occurrence.
    private func forEachOccurrence(in value: [UInt8], _ body: (Int) -> Void) {
        var matched = 0
        for offset in value.indices {
            matched = advance(matched, value[offset])
            guard matched == old.count else { continue }
            body(offset + 1)
            matched = 0
        }
    }

    /// Returns the length of the prefix of `old` that is matched after one more byte.
    private func advance(_ matched: Int, _ byte: UInt8) -> Int {
        var matched = matched
        while matched > 0, old[matched] != byte { matched = Int(borders[matched - 1]) }
        return old[matched] == byte ? matched + 1 : 0
    }
}
