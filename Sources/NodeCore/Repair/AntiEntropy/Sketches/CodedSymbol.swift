package import GrepvineDistCore

/// One cell of a rateless invertible Bloom lookup table (IBLT): the XOR and count of the entries
/// mapped to it. Subtracting two replicas' symbols cancels their common entries, and a symbol with
/// a single entry left reveals that entry.
package struct CodedSymbol: Hashable, Sendable {
    /// The XOR of the entries; `checksum` is the XOR of their checksums.
    package internal(set) var sum: UInt64 = 0
    package internal(set) var checksum: UInt32 = 0
    package internal(set) var count: Int64 = 0

    /// Whether all entries have cancelled out.
    var isEmpty: Bool { sum == 0 && checksum == 0 && count == 0 }

    /// Whether exactly one entry remains, from either replica. A false positive has probability
    /// 2⁻³²; it yields a non-existent entry, and the next anti-entropy round finds what was missed.
    var isPure: Bool { (count == 1 || count == -1) && checksum == Self.checksum(sum) }

    mutating func add(_ entry: UInt64, _ sign: Int64) {
        sum ^= entry
        checksum ^= Self.checksum(entry)
        count &+= sign
    }

    mutating func subtract(_ other: CodedSymbol) {
        sum ^= other.sum
        checksum ^= other.checksum
        count &-= other.count
    }

    static func checksum(_ entry: UInt64) -> UInt32 {
        UInt32(
            truncatingIfNeeded: FastHash.fold(entry ^ 0xe703_7ed1_a0b4_28db, 0x8ebc_6af0_9c88_c6e3))
    }

    /// The expected number of entries that map to symbol `index`, in a set of `entries` elements.
    /// Only the actual count's small deviation from it is sent.
    static func expectedCount(_ index: Int, of entries: Int) -> Int64 {
        Int64(2 * entries / (2 + index))
    }
}

extension ByteWriter {
    /// Encodes consecutive symbols, starting at index `first`, of a set of `entries` elements. Each
    /// takes 12 bytes plus a varint, usually of one byte.
    package mutating func write(_ symbols: [CodedSymbol], from first: Int, of entries: Int) {
        for (index, symbol) in symbols.enumerated() {
            write(symbol.sum)
            write(symbol.checksum)
            let deviation = symbol.count &- CodedSymbol.expectedCount(first + index, of: entries)
            // Zigzag encoding keeps small negative numbers short.
            write(varint: Int((deviation << 1) ^ (deviation >> 63)))
        }
    }
}

extension RawSpan {
    /// Decodes `count` symbols, starting at index `first`, of a set of `entries` elements.
    package mutating func readSymbols(from first: Int, count: Int, of entries: Int)
        throws(MalformedMessage) -> [CodedSymbol]
    {
        var symbols: [CodedSymbol] = []
        for index in first..<first + count {
            let expected = CodedSymbol.expectedCount(index, of: entries)
            symbols.append(
                try CodedSymbol(sum: read(), checksum: read(), count: expected &+ readSigned()))
        }
        return symbols
    }

    private mutating func readSigned() throws(MalformedMessage) -> Int64 {
        var number: UInt64 = 0
        for shift in stride(from: UInt64(0), through: 63, by: 7) {
            let byte = try read(UInt8.self)
            number |= UInt64(byte & 0x7f) << shift
            guard byte & 0x80 == 0 else { continue }
            // Reject non-canonical varints: a trailing zero byte, or bits beyond the 64th.
            if (byte == 0 && shift > 0) || (shift == 63 && byte > 1) { break }
            return Int64(bitPattern: number >> 1) ^ -Int64(bitPattern: number & 1)
        }
        throw MalformedMessage()
    }
}
