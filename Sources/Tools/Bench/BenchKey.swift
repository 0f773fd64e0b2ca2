import GrepvineDistCore

/// Generates benchmark keys: 16 hexadecimal digits derived from a key number. Consecutive numbers
/// give unrelated keys, and every run uses the same keys.
struct BenchKey {
    static let length = 16
    /// The part of every key that keeps the benchmark from overwriting or deleting other keys. It
    /// follows `--prefix`, under which an application has keys too.
    static let namespace = "grepvine-bench:"

    private static let digits = Array("0123456789abcdef".utf8)

    static func key(_ number: Int) -> GrepvineKey {
        // The generator is a bijection, so keys never collide.
        var generator = SeededGenerator(seed: UInt64(number))
        let name = generator.next()
        // The low byte comes first, and the high digit within each byte.
        let shifts = (0..<length).lazy.map { 4 * ($0 ^ 1) }
        return GrepvineKey([UInt8](shifts.map { digits[Int((name >> $0) & 15)] }))
    }

    /// The key of counter `number`, which other clients can derive to verify the increments.
    static func counter(_ number: Int) -> GrepvineKey {
        GrepvineKey(Array("counter:\(number)".utf8))
    }
}
