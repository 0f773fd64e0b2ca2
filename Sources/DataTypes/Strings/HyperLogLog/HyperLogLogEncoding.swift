import GrepvineDistCore

/// The stored form of a HyperLogLog: a header, then either 6 bits per register (dense) or runs of
/// equal registers (sparse). It is Redis's, so values can be moved between the two.
enum HyperLogLogEncoding: UInt8 {
    case dense = 0
    case sparse = 1

    private static let magic: [UInt8] = Array("HYLL".utf8)
    private static let headerSize: Int = 16
    private static let registerCount: Int = HyperLogLog.registerCount
    private static let denseSize: Int = headerSize + registerCount * 6 / 8
    /// Maximum size of the runs of the sparse encoding, in bytes.
    private static let maxSparseSize: Int = 3000

    private static let invalid: CommandFailure = .error(
        "WRONGTYPE Key is not a valid HyperLogLog string value.", .wrongType)

    static let empty: [UInt8] = encode(Array(repeating: 0, count: registerCount))

    private init(of bytes: RawSpan) throws(CommandFailure) {
        guard bytes.byteCount >= Self.headerSize,
            Self.magic.indices.allSatisfy({ bytes[$0] == Self.magic[$0] }),
            let encoding = Self(rawValue: bytes[4]),
            encoding == .sparse || bytes.byteCount == Self.denseSize
        else { throw Self.invalid }
        self = encoding
    }

    /// The last eight bytes are Redis's cached cardinality, which the top bit marks as invalid.
    private var header: [UInt8] { Self.magic + [rawValue, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x80] }

    // MARK: Reading

    /// Calls `body` with the registers of each run of a sparse encoding, and with their value.
    @inline(__always)
    private static func forEachRun(in bytes: RawSpan, _ body: (Range<Int>, UInt8) -> Void)
        throws(CommandFailure)
    {
        var register: Int = 0
        var index: Int = headerSize
        while index < bytes.byteCount {
            let code: Int = Int(bytes[index])
            var value: UInt8 = 0
            var length: Int = (code & 63) + 1
            if code & 0x80 != 0 {
                value = UInt8(code >> 2 & 31) + 1
                length = (code & 3) + 1
            } else if code & 0x40 != 0 {
                index += 1
                guard index < bytes.byteCount else { throw invalid }
                length = (code & 63) << 8 + Int(bytes[index]) + 1
            }
            guard register + length <= registerCount else { throw invalid }
            body(register..<register + length, value)
            register += length
            index += 1
        }
        guard register == registerCount else { throw invalid }
    }

    /// Returns sixteen registers of a dense encoding, one in each byte.
    @inline(__always)
    private static func block(_ number: Int, of bytes: RawSpan) -> SIMD16<UInt8> {
        let start: Int = headerSize + 12 * number
        // The second load ends with the block, and so never passes the end of the value.
        var words: SIMD2<UInt64> = SIMD2(bytes.loadUInt64(start), bytes.loadUInt64(start + 4) >> 16)
        words = words & 0xff_ffff | (words &<< 8) & 0x00ff_ffff_0000_0000
        words = words & 0x0000_0fff_0000_0fff | (words &<< 4) & 0x0fff_0000_0fff_0000
        words = words & 0x003f_003f_003f_003f | (words &<< 2) & 0x3f00_3f00_3f00_3f00
        // Both types are plain bits of one size.
        return unsafe unsafeBitCast(words, to: SIMD16<UInt8>.self)
    }

    /// Returns the number of registers with each value.
    static func histogram(of bytes: RawSpan) throws(CommandFailure) -> [Int] {
        guard try Self(of: bytes) == .sparse else { return histogram { block($0, of: bytes) } }
        var histogram: [Int] = Array(repeating: 0, count: 64)
        try forEachRun(in: bytes) { histogram[Int($1)] += $0.count }
        return histogram
    }

    @inline(__always)
    private static func histogram(ofBlocks block: (Int) -> SIMD16<UInt8>) -> [Int] {
        // Each lane has its own counts, so that equal neighbours do not wait for each other.
        var counts: [UInt16] = Array(repeating: 0, count: 16 * 64)
        // A register is below 64.
        unsafe counts.withUnsafeMutableBufferPointer { counts in
            for number in 0..<registerCount / 16 {
                let registers: SIMD16<UInt8> = block(number)
                for lane in 0..<16 { unsafe counts[Int(registers[lane]) &* 16 &+ lane] &+= 1 }
            }
        }
        return (0..<64).map { value in (0..<16).reduce(0) { $0 + Int(counts[16 * value + $1]) } }
    }

    /// The union of several HyperLogLogs, with one byte for each register.
    struct Union {
        private var blocks: [SIMD16<UInt8>] = Array(repeating: .zero, count: registerCount / 16)

        mutating func merge(_ bytes: RawSpan) throws(CommandFailure) {
            guard try HyperLogLogEncoding(of: bytes) == .sparse else {
                for number in blocks.indices {
                    blocks[number] = pointwiseMax(blocks[number], block(number, of: bytes))
                }
                return
            }
            try forEachRun(in: bytes) { registers, value in
                guard value > 0 else { return }
                for register in registers { raise(register, to: value) }
            }
        }

        mutating func raise(_ register: Int, to value: UInt8) {
            blocks[register / 16][register % 16] = max(blocks[register / 16][register % 16], value)
        }

        var histogram: [Int] { HyperLogLogEncoding.histogram { blocks[$0] } }

        var encoded: [UInt8] {
            encode((0..<registerCount).map { blocks[$0 / 16][$0 % 16] })
        }
    }

    // MARK: Writing

    /// Returns the bytes after the updates, or nil if no register changes.
    static func applying(_ updates: [HyperLogLog.Update], to bytes: [UInt8]) throws(CommandFailure)
        -> [UInt8]?
    {
        // Every byte of an array of bytes is initialised.
        let old: RawSpan = unsafe bytes.span.bytes
        guard try Self(of: old) == .sparse else {
            guard updates.contains(where: { register($0.register, in: bytes) < $0.value }) else {
                return nil
            }
            var new: [UInt8] = bytes
            new.replaceSubrange(0..<headerSize, with: dense.header)
            for update in updates where register(update.register, in: new) < update.value {
                setRegister(update.register, to: update.value, in: &new)
            }
            return new
        }
        // The highest value of a register comes first.
        let sorted = updates.sorted { ($0.register, $1.value) < ($1.register, $0.value) }
        var raised: [HyperLogLog.Update] = []
        var next: Int = 0
        try forEachRun(in: old) { registers, value in
            while next < sorted.count, sorted[next].register < registers.upperBound {
                if sorted[next].value > value, sorted[next].register != raised.last?.register {
                    raised.append(sorted[next])
                }
                next += 1
            }
        }
        guard !raised.isEmpty else { return nil }
        var writer = RunWriter()
        next = 0
        try forEachRun(in: old) { registers, value in
            var start: Int = registers.lowerBound
            while next < raised.count, raised[next].register < registers.upperBound {
                writer.append(value, count: raised[next].register - start)
                writer.append(raised[next].value, count: 1)
                start = raised[next].register + 1
                next += 1
            }
            writer.append(value, count: registers.upperBound - start)
        }
        if let new = writer.finish() { return new }
        var union = Union()
        try union.merge(old)
        for update in raised { union.raise(update.register, to: update.value) }
        return union.encoded
    }

    private static func register(_ index: Int, in dense: [UInt8]) -> UInt8 {
        let byte: Int = headerSize + index * 6 / 8
        let shift: Int = index * 6 % 8
        return (dense[byte] >> shift | (shift > 2 ? dense[byte + 1] << (8 - shift) : 0)) & 63
    }

    private static func setRegister(_ index: Int, to value: UInt8, in dense: inout [UInt8]) {
        let byte: Int = headerSize + index * 6 / 8
        let shift: Int = index * 6 % 8
        dense[byte] = dense[byte] & ~(63 << shift) | value << shift
        guard shift > 2 else { return }
        dense[byte + 1] = dense[byte + 1] & ~(63 >> (8 - shift)) | value >> (8 - shift)
    }

    /// Returns the sparse encoding if there is one, and otherwise the dense one.
    private static func encode(_ registers: [UInt8]) -> [UInt8] {
        var writer = RunWriter()
        for value in registers { writer.append(value, count: 1) }
        if let bytes = writer.finish() { return bytes }
        var bytes: [UInt8] = dense.header
        bytes.pad(to: denseSize)
        for (index, value) in registers.enumerated() { setRegister(index, to: value, in: &bytes) }
        return bytes
    }

    /// Builds a sparse encoding, and joins adjacent runs of one value.
    private struct RunWriter {
        private var bytes: [UInt8] = sparse.header
        private var value: UInt8 = 0
        private var count: Int = 0
        private var fits: Bool = true

        @inline(__always)
        mutating func append(_ value: UInt8, count: Int) {
            guard count > 0 else { return }
            if value != self.value { flush() }
            self.value = value
            self.count += count
        }

        /// Returns nil if the runs exceed `maxSparseSize`, or a register is above 32.
        mutating func finish() -> [UInt8]? {
            flush()
            return fits ? bytes : nil
        }

        private mutating func flush() {
            while fits, count > 0 {
                let length: Int = value == 0 ? count : min(count, 4)
                if value > 0 {
                    bytes.append(0x80 | (value - 1) << 2 | UInt8(length - 1))
                } else {
                    if length > 64 { bytes.append(0x40 | UInt8((length - 1) >> 8)) }
                    bytes.append(UInt8((length - 1) & 255))
                }
                count -= length
                fits = value <= 32 && bytes.count <= headerSize + maxSparseSize
            }
        }
    }
}
