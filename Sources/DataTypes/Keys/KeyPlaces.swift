/// Describes which arguments of a command are keys, like a Redis key specification.
package struct KeyPlaces: Hashable, Sendable {
    /// Position of the first key; 0 when no key has a fixed position.
    package let first: Int
    /// Position of the last key; −1 is the last argument.
    package let last: Int
    package let step: Int
    package let further: FurtherKeys

    package init(
        _ places: (first: Int, last: Int, step: Int) = (0, 0, 0), further: FurtherKeys = .none
    ) {
        (first, last, step) = places
        self.further = further
    }

    /// Returns the fixed key positions in a command with `count` arguments.
    package func fixed(in count: Int) -> StrideThrough<Int> {
        guard first > 0 else { return stride(from: 1, through: 0, by: 1) }
        return stride(
            from: first, through: last < 0 ? count + last : min(last, count - 1), by: step)
    }

    /// Returns the positions of all keys, both fixed and movable.
    package func all(in count: Int, _ word: (Int) -> [UInt8]) -> [Int] {
        Array(fixed(in: count)) + further.places(in: count, word)
    }

    /// Returns the positions of all keys and of patterns that name keys, as in `SORT a BY weight:*
    /// GET name:*`.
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

/// Describes keys whose positions depend on other arguments (`movablekeys` in Redis).
package enum FurtherKeys: Hashable, Sendable {
    case none
    /// The keys follow a `numkeys` argument at this position: `ZUNION 2 a b`.
    case counted(Int)
    /// The keys follow STREAMS and precede the same number of entry IDs: `XREAD STREAMS a b 0 0`.
    /// The search for STREAMS starts at `from`, because a consumer group may have that name.
    case behindStreams(from: Int)
    /// The key follows STORE: `SORT a STORE b`.
    case behindStore

    /// Returns the positions of the movable keys.
    ///
    /// - Parameters:
    ///   - count: The number of arguments, including the command name.
    ///   - argument: Returns the argument at a position.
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
