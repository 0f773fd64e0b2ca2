/// An aggregate of strings that lie in one buffer, so that a long reply needs no object for each
/// element. Clients and peers receive the same bytes as for its `unpacked` form.
package struct PackedReply: Sendable {
    /// The kind of `CommandReply` that the strings form.
    package enum Shape: Sendable {
        case array, set, map
        /// Each second string is a score, in the form of `Double.shortestText`.
        case pairs
    }

    package let shape: Shape
    package let text: [UInt8]
    /// The byte range of each string in `text`.
    package let strings: [Range<Int>]
    /// See `CommandReply.size`.
    let size: Int

    package init(_ shape: Shape, text: [UInt8], strings: [Range<Int>]) {
        self.shape = shape
        self.text = text
        self.strings = strings
        var size: Int = 0
        for index in stride(from: 0, to: strings.count, by: shape == .pairs ? 2 : 1) {
            size += strings[index].count
        }
        self.size = size
    }

    @inline(__always)
    package func isScore(at index: Int) -> Bool { shape == .pairs && index % 2 == 1 }

    package subscript(index: Int) -> CommandReply {
        let string: ArraySlice<UInt8> = text[strings[index]]
        guard isScore(at: index) else { return .bytes(Array(string)) }
        guard let score = Double(String(decoding: string, as: UTF8.self)) else {
            invariantFailure("string \(index) of a packed reply is no score")
        }
        return .double(score)
    }

    package var unpacked: CommandReply {
        let replies: [CommandReply] = strings.indices.map { self[$0] }
        return switch shape {
        case .array: .array(replies)
        case .set: .set(replies)
        case .map: .map(replies)
        case .pairs: .pairs(replies)
        }
    }
}
