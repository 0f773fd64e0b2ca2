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
    private static func write(_ number: Int, to destination: UnsafeMutableRawPointer) {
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
