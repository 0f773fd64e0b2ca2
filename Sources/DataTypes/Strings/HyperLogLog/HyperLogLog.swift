import GrepvineDistCore

/// A HyperLogLog, which estimates the number of distinct elements with a standard error of 0.8 % in
/// about 12 KiB at most. The encoding is Redis's, so values can be moved between the two.
///
/// See Flajolet et al. 2007. The estimator is from Ertl 2017, "New cardinality estimation
/// algorithms for HyperLogLog sketches".
struct HyperLogLog {
    /// The number of registers. The low 14 bits of a hash select a register, which keeps the
    /// longest run of trailing zeros seen in the other 50 bits, plus one.
    private static let registerCount = 1 << 14
    private static let restBits = 50
    private static let headerSize = 16
    private static let magic = Array("HYLL".utf8)
    /// Maximum size of the sparse encoding, in bytes.
    private static let maxSparseSize = 3000

    private(set) var registers = [UInt8](repeating: 0, count: Self.registerCount)

    /// Adds an element. Returns true if a register changed, and so the estimate may have changed.
    mutating func add(_ element: [UInt8]) -> Bool {
        let hash = Self.hash(element)
        let register = Int(hash & UInt64(Self.registerCount - 1))
        let rest = hash >> 14 | 1 << UInt64(Self.restBits)
        let zeroes = UInt8(rest.trailingZeroBitCount + 1)
        guard registers[register] < zeroes else { return false }
        registers[register] = zeroes
        return true
    }

    mutating func merge(_ other: HyperLogLog) {
        for index in registers.indices {
            registers[index] = max(registers[index], other.registers[index])
        }
    }

    var estimate: Int64 {
        var histogram = Array(repeating: 0, count: Self.restBits + 2)
        for register in registers { histogram[min(Int(register), Self.restBits + 1)] += 1 }
        let count = Double(Self.registerCount)
        var sum = count * Self.tau((count - Double(histogram[Self.restBits + 1])) / count)
        for position in stride(from: Self.restBits, to: 0, by: -1) {
            sum = (sum + Double(histogram[position])) / 2
        }
        sum += count * Self.sigma(Double(histogram[0]) / count)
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
    private static func hash(_ bytes: [UInt8]) -> UInt64 {
        let factor: UInt64 = 0xc6a4_a793_5bd1_e995
        var hash: UInt64 = 0xadc8_3b19 ^ (UInt64(bytes.count) &* factor)
        var offset = 0
        while offset + 8 <= bytes.count {
            var word = word(bytes[offset..<offset + 8]) &* factor
            word ^= word >> 47
            hash = (hash ^ (word &* factor)) &* factor
            offset += 8
        }
        if offset < bytes.count { hash = (hash ^ word(bytes[offset...])) &* factor }
        hash = (hash ^ hash >> 47) &* factor
        return hash ^ hash >> 47
    }

    private static func word(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// The stored form of a HyperLogLog: a header, then either 6 bits per register (dense) or runs of
/// equal registers (sparse).
extension HyperLogLog {
    /// Returns nil if the bytes are not a valid HyperLogLog.
    init?(decoding bytes: [UInt8]) {
        self.init()
        guard bytes.count >= Self.headerSize, bytes.starts(with: Self.magic) else { return nil }
        switch bytes[4] {
        case 0:
            guard bytes.count == Self.headerSize + Self.registerCount * 6 / 8 else { return nil }
            for index in registers.indices {
                let byte = Self.headerSize + index * 6 / 8
                let shift = index * 6 % 8
                let next = byte + 1 < bytes.count ? Int(bytes[byte + 1]) : 0
                registers[index] = UInt8((Int(bytes[byte]) | next << 8) >> shift & 63)
            }
        case 1:
            guard decode(runs: bytes[Self.headerSize...]) else { return nil }
        default: return nil
        }
    }

    private mutating func decode(runs: ArraySlice<UInt8>) -> Bool {
        var register = 0
        var index = runs.startIndex
        while index < runs.endIndex {
            let code = Int(runs[index])
            var value = UInt8(0)
            var length = (code & 63) + 1
            if code & 0x80 != 0 {
                value = UInt8(code >> 2 & 31) + 1
                length = (code & 3) + 1
            } else if code & 0x40 != 0 {
                index += 1
                guard index < runs.endIndex else { return false }
                length = (code & 63) << 8 + Int(runs[index]) + 1
            }
            guard register + length <= Self.registerCount else { return false }
            for position in register..<register + length { registers[position] = value }
            register += length
            index += 1
        }
        return register == Self.registerCount
    }

    func encoded() -> [UInt8] {
        // The last eight header bytes are Redis's cached cardinality; the top bit marks the cache
        // as invalid.
        let rest = [UInt8](repeating: 0, count: 10) + [0x80]
        if let runs { return Self.magic + [1] + rest + runs }
        var bytes = Self.magic + [0] + rest
        bytes += [UInt8](repeating: 0, count: Self.registerCount * 6 / 8)
        for (index, value) in registers.enumerated() {
            let byte = Self.headerSize + index * 6 / 8
            let shift = index * 6 % 8
            bytes[byte] |= value << shift
            if shift > 2 { bytes[byte + 1] |= value >> (8 - shift) }
        }
        return bytes
    }

    /// The sparse encoding, or nil if it would exceed `maxSparseSize` or a register is above 32.
    private var runs: [UInt8]? {
        var runs: [UInt8] = []
        var start = 0
        while start < Self.registerCount {
            let value = registers[start]
            let maxRunLength = value == 0 ? Self.registerCount : 4
            var end = start + 1
            while end < Self.registerCount, end - start < maxRunLength, registers[end] == value {
                end += 1
            }
            let length = end - start - 1
            switch value {
            case 0 where length < 64: runs.append(UInt8(length))
            case 0: runs += [0x40 | UInt8(length >> 8), UInt8(length & 255)]
            case 1...32: runs.append(0x80 | (value - 1) << 2 | UInt8(length))
            default: return nil
            }
            guard runs.count <= Self.maxSparseSize else { return nil }
            start = end
        }
        return runs
    }
}

extension TransactionContext {
    static let hyperLogLogCommands: [CommandDefinition] = [
        .multiKey(
            "pfcount", -2, (1, -1, 1), "hyperloglog",
            "Returns the approximate cardinality of the union of HyperLogLogs.", write: false
        ) {
            (transaction, arguments) throws(CommandFailure) in
            .integer(try merged(&transaction, arguments.copies(from: 1)).estimate)
        },
        .multiKey(
            "pfmerge", -2, (1, -1, 1), "hyperloglog",
            "Merges HyperLogLogs into the destination key.", access: (.readWrite, .read)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let sum = try merged(&transaction, arguments.copies(from: 1))
            var value = try transaction.value(of: try arguments.copy(1)) ?? StoredValue([])
            value.bytes = sum.encoded()
            try transaction.set(try arguments.copy(1), to: value)
            return .ok
        },
    ]

    private static func merged(
        _ transaction: inout TransactionContext, _ keys: [[UInt8]]
    ) throws(CommandFailure) -> HyperLogLog {
        // A sparse HyperLogLog is short, but all of its registers are merged.
        try transaction.prepare(inputs: keys, minCount: 64)
        var sum = HyperLogLog()
        for key in keys {
            if let other = try AtomicCommand.hyperLogLog(try transaction.value(of: key)) {
                sum.merge(other)
            }
        }
        return sum
    }
}

extension AtomicCommand {
    static let hyperLogLogCommands: [CommandDefinition] = [
        .writes(
            "pfadd", -2, "hyperloglog", "Adds elements to a HyperLogLog.", traits: .fast,
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var hasChanged = value == nil
            var updated = try hyperLogLog(value) ?? HyperLogLog()
            for element in arguments.copies(from: 1) where updated.add(element) {
                hasChanged = true
            }
            guard hasChanged else { return .flag(false) }
            value = StoredValue(updated.encoded(), expiry: value?.expiry)
            return .flag(true)
        }
    ]

    fileprivate static func hyperLogLog(_ value: StoredValue?) throws(CommandFailure)
        -> HyperLogLog?
    {
        guard let value = try stringValue(value) else { return nil }
        guard let estimate = HyperLogLog(decoding: value.bytes) else {
            throw .error("WRONGTYPE Key is not a valid HyperLogLog string value.", .wrongType)
        }
        return estimate
    }
}
