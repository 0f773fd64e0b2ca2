import GrepvineDistCore

/// Generates benchmark keys: 16 hexadecimal digits derived from a key number. Consecutive numbers
/// give unrelated keys, and every run uses the same keys.
struct BenchKey {
    static let length = 16

    /// The two hexadecimal digits of each byte value, packed in memory order.
    private static let digitPairs: [UInt16] = (0..<256).map { byte in
        let digits = Array("0123456789abcdef".utf8)
        return UInt16(digits[byte & 15]) << 8 | UInt16(digits[byte >> 4])
    }

    /// Writes the 16 bytes of key `number` to `destination`.
    static func write(_ number: Int, to destination: UnsafeMutableRawPointer) {
        let name = scatter(UInt64(number))
        digitPairs.withUnsafeBufferPointer { pairs in
            for index in 0..<8 {
                let byte = Int(truncatingIfNeeded: name >> UInt64(8 * index) & 0xff)
                destination.storeBytes(
                    of: pairs[byte].littleEndian, toByteOffset: 2 * index, as: UInt16.self)
            }
        }
    }

    static func key(_ number: Int) -> Key {
        var bytes = [UInt8](repeating: 0, count: length)
        bytes.withUnsafeMutableBytes { write(number, to: $0.baseAddress!) }
        return Key(bytes)
    }

    /// The key of counter `number`, which other clients can derive to verify the increments.
    static func counter(_ number: Int) -> Key { Key(Array("counter:\(number)".utf8)) }

    /// Mixes the bits of `number`. The mapping is a bijection, so keys never collide.
    private static func scatter(_ number: UInt64) -> UInt64 {
        var generator = SeededGenerator(seed: number)
        return generator.next()
    }
}

/// Yields the numbers of the keys that a benchmark accesses, at random or in order.
struct KeySequence {
    private let count: Int
    private var generator: SeededGenerator
    /// Nil when the keys are drawn at random.
    private var position: Int?

    /// An endless sequence of uniform random draws from `count` keys.
    static func uniform(over count: Int, seed: UInt64) -> KeySequence {
        KeySequence(count: count, generator: SeededGenerator(seed: seed), position: nil)
    }

    /// A sequence that yields each of `count` keys once.
    static func each(of count: Int) -> KeySequence {
        KeySequence(count: count, generator: SeededGenerator(seed: 0), position: 0)
    }

    /// The number of keys left; `Int.max` for random draws.
    var remaining: Int { position.map { count - $0 } ?? .max }

    mutating func next() -> Int {
        guard let position else {
            return Int(generator.next().multipliedFullWidth(by: UInt64(count)).high)
        }
        self.position = position + 1
        return position
    }
}
