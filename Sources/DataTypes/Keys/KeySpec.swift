import GrepvineDistCore

/// Describes which arguments of a command are keys, like a Redis key specification.
package struct KeySpec: Hashable, Sendable {
    /// Position of the first key; 0 when no key has a fixed position.
    package let first: Int
    /// Position of the last key; −1 is the last argument.
    package let last: Int
    package let step: Int
    package let movable: MovableKeys

    package init(
        _ positions: (first: Int, last: Int, step: Int) = (0, 0, 0), movable: MovableKeys = .none
    ) {
        (first, last, step) = positions
        self.movable = movable
    }

    package func fixed(in count: Int) -> StrideThrough<Int> {
        guard first > 0 else { return stride(from: 1, through: 0, by: 1) }
        return stride(
            from: first, through: last < 0 ? count + last : min(last, count - 1), by: step)
    }

    /// Returns the argument positions of all keys: those at fixed positions and those whose
    /// positions depend on other arguments.
    package func all(in count: Int, _ argument: (Int) -> [UInt8]) -> [Int] {
        Array(fixed(in: count)) + movable.positions(in: count, argument)
    }

    /// Returns the positions of the patterns of SORT and SORT_RO that name keys.
    static func patternPositions(in arguments: [[UInt8]]) -> [Int] {
        MovableKeys.optionValues(in: 2..<max(2, arguments.count)) { arguments[$0] }
            .filter { ["BY", "GET"].contains($0.option) }.map(\.position)
            .filter { arguments[$0].contains(UInt8(ascii: "*")) }
    }
}

/// Describes keys whose positions depend on other arguments (`movablekeys` in Redis).
package enum MovableKeys: Hashable, Sendable {
    case none
    /// The keys follow a `numkeys` argument at this position: `ZUNION 2 a b`.
    case afterNumKeys(Int)
    /// The keys follow STREAMS and precede the same number of entry IDs: `XREAD STREAMS a b 0 0`.
    case afterStreams
    /// The key follows the last STORE or STOREDIST: `SORT a STORE b`. Options start at `from`.
    case afterStore(from: Int)

    /// Returns the positions of the movable keys.
    ///
    /// - Parameters:
    ///   - count: The number of arguments, including the command name.
    ///   - argument: Returns the argument at a position.
    package func positions(in count: Int, _ argument: (Int) -> [UInt8]) -> Range<Int> {
        switch self {
        case .none: return 0..<0
        case .afterNumKeys(let position):
            guard position < count, let keys = Int64(decimal: argument(position)), keys > 0 else {
                return 0..<0
            }
            return position + 1..<position + 1 + min(Int(clamping: keys), count - position - 1)
        case .afterStreams:
            let keyword = Self.streamOptions(in: 1..<max(1, count), argument)["STREAMS"]
            guard let first = keyword.map({ $0 + 1 }) else { return 0..<0 }
            return first..<first + (count - first) / 2
        case .afterStore(let start):
            let target = Self.optionValues(in: start..<max(start, count), argument)
                .last { $0.option.hasPrefix("STORE") }
            return target.map { $0.position..<$0.position + 1 } ?? 0..<0
        }
    }

    /// Returns the position of STREAMS and of the last BLOCK among the options of XREAD or
    /// XREADGROUP. The name of a group or consumer is never taken for an option.
    package static func streamOptions(in positions: Range<Int>, _ argument: (Int) -> [UInt8])
        -> [String: Int]
    {
        var found: [String: Int] = [:]
        var position = positions.lowerBound
        while position < positions.upperBound, found["STREAMS"] == nil {
            let text = argument(position)
            for option in ["BLOCK", "STREAMS"] where isOption(text, option) {
                found[option] = position
            }
            position += isOption(text, "GROUP") ? 3 : 1
        }
        return found
    }

    /// Finds the options of SORT and GEORADIUS that take a key or a pattern, with the positions of
    /// their values. A value is never taken for an option, whatever it spells.
    fileprivate static func optionValues(
        in positions: Range<Int>, _ argument: (Int) -> [UInt8]
    ) -> [(option: String, position: Int)] {
        var found: [(option: String, position: Int)] = []
        for position in positions.dropLast() where position != found.last?.position {
            let text = argument(position)
            if let option = ["BY", "GET", "STORE", "STOREDIST"].first(where: { isOption(text, $0) })
            {
                found.append((option, position + 1))
            }
        }
        return found
    }

    private static func isOption(_ argument: [UInt8], _ option: String) -> Bool {
        argument.count == option.utf8.count
            && String(decoding: argument, as: UTF8.self).uppercasedKeyword == option
    }
}
