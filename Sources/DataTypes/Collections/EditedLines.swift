/// A large hash, set or sorted set during a batch of updates: its original text plus an overlay of
/// changed elements.
struct EditedLines: Hashable, Sendable {
    private struct Edit: Hashable {
        /// The element's byte range in the original text, or nil for a new element.
        let line: Range<Int>?
        /// The current element, or nil if it is deleted.
        var element: Element?
        /// The order in which new elements are appended, unless the collection is sorted by score.
        /// Nil for an element that keeps its position.
        var number: Int?
    }

    private let text: [UInt8]
    private let isByScore: Bool
    private var edits: [[UInt8]: Edit] = [:]
    private var added = 0
    /// Upper bound on the size of `encoded`, in bytes.
    private(set) var mostBytes: Int

    init(_ text: [UInt8], isByScore: Bool) {
        (self.text, self.isByScore) = (text, isByScore)
        mostBytes = text.count
    }

    mutating func change<Result>(
        _ name: [UInt8], _ change: (inout Element?) -> Result
    ) -> Result {
        var edit = edits[name] ?? find(name)
        let old = edit.element
        let result = change(&edit.element)
        guard edit.element != old else { return result }
        if old == nil {
            edit.number = added
            added += 1
        }
        mostBytes += edit.element?.mostBytes ?? 0
        edits[name] = edit
        return result
    }

    private func find(_ name: [UInt8]) -> Edit {
        let line = CollectionText.line(of: name, in: text)
        return Edit(line: line, element: line.map { CollectionText.element(text[$0]) })
    }

    /// Whether all elements have been deleted.
    var isEmpty: Bool {
        edits.values.allSatisfy { $0.element == nil }
            && edits.values.reduce(0) { $0 + ($1.line?.count ?? 0) } == text.count
    }

    /// The text with all edits applied.
    var encoded: [UInt8] {
        var pieces: [(place: Int, end: Int, new: [UInt8])] = []
        for element in newElements {
            let member = Scored(element)
            let place =
                isByScore
                ? CollectionText.firstLine(in: text) {
                    Scored(CollectionText.element($0)) < member
                } : text.count
            pieces.append((place, place, CollectionText.encode([element])))
        }
        for edit in edits.values {
            guard let line = edit.line else { continue }
            let stays = !isByScore && edit.number == nil
            let new = (stays ? edit.element : nil).map { CollectionText.encode([$0]) } ?? []
            pieces.append((line.lowerBound, line.upperBound, new))
        }
        let order = pieces.indices.sorted { (pieces[$0].place, $0) < (pieces[$1].place, $1) }
        var result: [UInt8] = []
        result.reserveCapacity(mostBytes)
        var start = 0
        for piece in order.map({ pieces[$0] }) {
            result += text[start..<piece.place]
            result += piece.new
            start = piece.end
        }
        return result + text[start...]
    }

    /// The edited elements that get a new line, in order.
    private var newElements: [Element] {
        let new = edits.values.sorted { $0.number ?? 0 < $1.number ?? 0 }
        guard isByScore else { return new.filter { $0.number != nil }.compactMap(\.element) }
        return new.compactMap(\.element).sorted { Scored($0) < Scored($1) }
    }
}

extension Element {
    /// Upper bound on the size of the element's line in bytes, assuming that every byte is escaped.
    var mostBytes: Int { 2 * (name.count + (value?.count ?? 0)) + 24 }
}
