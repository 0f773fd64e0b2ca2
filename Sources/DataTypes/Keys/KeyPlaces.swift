/// Where the keys stand among the words of a command.
package struct KeyPlaces: Hashable, Sendable {
    /// Position of the first key; 0 when no key has a fixed position.
    package let first: Int
    /// Position of the last key; −1 is the last word.
    package let last: Int
    package let step: Int
    package let further: FurtherKeys

    package init(
        _ places: (first: Int, last: Int, step: Int) = (0, 0, 0), further: FurtherKeys = .none
    ) {
        (first, last, step) = places
        self.further = further
    }

    /// The fixed places in a command of so many words.
    package func fixed(in count: Int) -> StrideThrough<Int> {
        guard first > 0 else { return stride(from: 1, through: 0, by: 1) }
        return stride(
            from: first, through: last < 0 ? count + last : min(last, count - 1), by: step)
    }

    /// Positions of all keys: the fixed ones and those that depend on the arguments.
    package func all(in count: Int, _ word: (Int) -> [UInt8]) -> [Int] {
        Array(fixed(in: count)) + further.places(in: count, word)
    }

    /// Positions of all keys and of patterns that name keys: `SORT a BY weight:* GET name:*`.
    package func allWithPatterns(in words: [[UInt8]]) -> [Int] {
        let places = all(in: words.count) { words[$0] }
        guard String(decoding: words[0], as: UTF8.self).lowercased().hasPrefix("sort") else {
            return places
        }
        return places
            + words.indices.dropFirst(3).filter { place in
                let option = String(decoding: words[place - 1], as: UTF8.self).uppercased()
                return ["BY", "GET"].contains(option) && words[place].contains(UInt8(ascii: "*"))
            }
    }
}

/// Where keys stand among the words of a command, beside those at fixed places.
package enum FurtherKeys: Hashable, Sendable {
    case none
    /// Behind the word at this place, which says how many they are: `ZUNION 2 a b`.
    case counted(Int)
    /// Behind STREAMS, before as many names of entries: `XREAD STREAMS a b 0 0`. The word is looked
    /// for from a place on, for a group may have the same name.
    case behindStreams(from: Int)
    /// Behind STORE: `SORT a STORE b`.
    case behindStore

    /// - Parameters:
    ///   - count: of the words, with the name of the command.
    ///   - word: the one at a place.
    package func places(in count: Int, _ word: (Int) -> [UInt8]) -> Range<Int> {
        switch self {
        case .none: return 0..<0
        case .counted(let place):
            guard place < count, let keys = Int64(decimal: word(place)), keys > 0 else {
                return 0..<0
            }
            return place + 1..<place + 1 + min(Int(clamping: keys), count - place - 1)
        case .behindStreams(let start):
            guard let first = Self.place(behind: "STREAMS", in: start..<max(start, count), word)
            else { return 0..<0 }
            return first..<first + (count - first) / 2
        case .behindStore:
            guard let place = Self.place(behind: "STORE", in: 2..<max(2, count), word),
                place < count
            else {
                return 0..<0
            }
            return place..<place + 1
        }
    }

    private static func place(
        behind option: String, in places: Range<Int>, _ word: (Int) -> [UInt8]
    ) -> Int? {
        places.first { isOption(word($0), option) }.map { $0 + 1 }
    }

    private static func isOption(_ word: [UInt8], _ option: String) -> Bool {
        word.count == option.utf8.count
            && String(decoding: word, as: UTF8.self).uppercased() == option
    }
}
