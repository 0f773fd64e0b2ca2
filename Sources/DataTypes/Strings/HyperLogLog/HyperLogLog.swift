import GrepvineDistCore

/// A HyperLogLog, which estimates the number of distinct elements with a standard error of 0.8 % in
/// about 12 KiB at most. Commands work on its stored bytes; see `HyperLogLogEncoding`.
///
/// See Flajolet et al. 2007. The estimator is from Ertl 2017, "New cardinality estimation
/// algorithms for HyperLogLog sketches".
enum HyperLogLog {
    /// The number of registers. The low 14 bits of a hash select a register, which keeps the
    /// longest run of trailing zeros seen in the other 50 bits, plus one.
    static let registerCount: Int = 1 << 14
    private static let restBits: Int = 50

    /// The least value that a register has after an element is added.
    struct Update {
        let register: Int
        let value: UInt8

        init(adding element: ArraySlice<UInt8>) {
            let hash: UInt64 = HyperLogLog.hash(element)
            register = Int(hash & UInt64(registerCount - 1))
            value = UInt8((hash >> 14 | 1 << UInt64(restBits)).trailingZeroBitCount + 1)
        }
    }

    /// - Parameter histogram: The number of registers with each of the 64 values.
    static func estimate(_ histogram: [Int]) -> Int64 {
        let count = Double(registerCount)
        let saturated = Double(histogram[(restBits + 1)...].reduce(0, +))
        var sum = count * tau((count - saturated) / count)
        for position in stride(from: restBits, to: 0, by: -1) {
            sum = (sum + Double(histogram[position])) / 2
        }
        sum += count * sigma(Double(histogram[0]) / count)
        // The constant is 1 / (2 ln 2). SET can store registers whose estimate is infinite.
        return Int64(exactly: (0.721347520444481703680 * count * count / sum).rounded()) ?? .max
    }

    private static func tau(_ start: Double) -> Double {
        guard start > 0, start < 1 else { return 0 }
        var x = start
        var y = 1.0
        var z = 1 - start
        while true {
            let before = z
            x = x.squareRoot()
            y /= 2
            z -= (1 - x) * (1 - x) * y
            if z == before { return z / 3 }
        }
    }

    private static func sigma(_ start: Double) -> Double {
        guard start < 1 else { return .infinity }
        var x = start
        var y = 1.0
        var z = start
        while true {
            let before = z
            x *= x
            z += x * y
            y += y
            if z == before { return z }
        }
    }

    /// MurmurHash64A with the seed that Redis uses.
    private static func hash(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        let factor: UInt64 = 0xc6a4_a793_5bd1_e995
        var hash: UInt64 = 0xadc8_3b19 ^ (UInt64(bytes.count) &* factor)
        var offset = bytes.startIndex
        while offset + 8 <= bytes.endIndex {
            var word = word(bytes[offset..<offset + 8]) &* factor
            word ^= word >> 47
            hash = (hash ^ (word &* factor)) &* factor
            offset += 8
        }
        if offset < bytes.endIndex { hash = (hash ^ word(bytes[offset...])) &* factor }
        hash = (hash ^ hash >> 47) &* factor
        return hash ^ hash >> 47
    }

    private static func word(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
