/// A large hash, set or sorted set during a batch of updates: its original text plus an overlay of
/// changed elements.
struct CollectionEditOverlay: Hashable, Sendable {
    private struct Edit: Hashable {
        /// The element's byte range in the original text, or nil for a new element.
        let line: Range<Int>?
        /// The current element, or nil if it is deleted.
        var element: CollectionElement?
        /// This element's rank among the newly appended elements; unused if the collection is
        /// sorted by score. Nil for an element that keeps its position.
        var insertionOrder: Int?
    }

    private let text: [UInt8]
    private let isByScore: Bool
    private var edits: [[UInt8]: Edit] = [:]
    private var added = 0
    /// Upper bound on the size of `encoded`, in bytes.
    private(set) var maxEncodedSize: Int

    init(_ text: [UInt8], isByScore: Bool) {
        (self.text, self.isByScore) = (text, isByScore)
        maxEncodedSize = text.count
    }

    mutating func change<Result>(
        _ name: [UInt8], _ change: (inout CollectionElement?) -> Result
    ) -> Result {
        var edit = edits[name] ?? find(name)
        let old = edit.element
        let result = change(&edit.element)
        guard edit.element != old else { return result }
        if old == nil {
            edit.insertionOrder = added
            added += 1
        }
        maxEncodedSize += edit.element?.maxEncodedSize ?? 0
        edits[name] = edit
        return result
    }

    private func find(_ name: [UInt8]) -> Edit {
        let line = CollectionTextCodec.line(of: name, in: text)
        return Edit(line: line, element: line.map { CollectionTextCodec.element(text[$0]) })
    }

    /// Whether all elements have been deleted.
    var isEmpty: Bool {
        edits.values.allSatisfy { $0.element == nil }
            && edits.values.reduce(0) { $0 + ($1.line?.count ?? 0) } == text.count
    }

    /// The text with all edits applied.
    var encoded: [UInt8] {
        var splices: [(position: Int, end: Int, new: [UInt8])] = []
        for element in newElements {
            let member = ScoredMember(element)
            let position =
                isByScore
                ? CollectionTextCodec.firstLine(in: text, notBelow: member) : text.count
            splices.append((position, position, CollectionTextCodec.encode([element])))
        }
        for edit in edits.values {
            guard let line = edit.line else { continue }
            let stays = !isByScore && edit.insertionOrder == nil
            let new = (stays ? edit.element : nil).map { CollectionTextCodec.encode([$0]) } ?? []
            splices.append((line.lowerBound, line.upperBound, new))
        }
        let order = splices.indices.sorted {
            (splices[$0].position, $0) < (splices[$1].position, $1)
        }
        var result: [UInt8] = []
        result.reserveCapacity(maxEncodedSize)
        var start = 0
        for splice in order.map({ splices[$0] }) {
            result += text[start..<splice.position]
            result += splice.new
            start = splice.end
        }
        return result + text[start...]
    }

    /// The edited elements that get a new line, in order.
    private var newElements: [CollectionElement] {
        let new = edits.values.sorted { $0.insertionOrder ?? 0 < $1.insertionOrder ?? 0 }
        guard isByScore else {
            return new.filter { $0.insertionOrder != nil }.compactMap(\.element)
        }
        return new.compactMap(\.element).sorted { ScoredMember($0) < ScoredMember($1) }
    }
}

extension CollectionElement {
    /// Upper bound on the size of the element's line in bytes, assuming that every byte is escaped.
    var maxEncodedSize: Int { 2 * (name.count + (value?.count ?? 0)) + 24 }
}
