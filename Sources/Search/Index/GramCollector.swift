import CVectors

/// Collects the terms of a group of eight blocks, which share one byte of each row.
struct GramCollector {
    static let groupSize = 8

    private let layout: SignatureLayout
    /// For each term, the set of the group's blocks that have it.
    private var blocks: [UInt8]
    /// The first `count` elements are the terms whose sets are not empty.
    private var terms: [UInt32]
    private var count = 0
    private var folded: [UInt8] = []

    init(_ layout: SignatureLayout) {
        self.layout = layout
        blocks = Array(repeating: 0, count: layout.termCount)
        terms = Array(repeating: 0, count: layout.termCount + 1)
    }

    /// Adds the short grams of some lines of a block, and passes their long grams to `addLong`.
    @inline(__always)
    mutating func add(_ text: UnsafeRawBufferPointer, block: Int, addLong: (Gram) -> Void) {
        let needed = text.count + 2 + Gram.padding
        if folded.count < needed { folded = Array(repeating: 0, count: needed + needed / 4) }
        let length = unsafe folded.withUnsafeMutableBytes { unsafe Self.fold(text, into: $0) }
        unsafe folded.withUnsafeBytes {
            unsafe addShortGrams(of: $0, length: length, bit: 1 << (block % Self.groupSize))
            unsafe Gram.forEachLong(in: $0.part(0..<length + Gram.padding), addLong)
        }
    }

    /// Passes each term of the group and the set of its blocks to `body`, and forgets them.
    @inline(__always)
    mutating func drain(_ body: (_ term: Int, _ blocks: UInt8) -> Void) {
        let found = terms[..<count]
        count = 0
        var sets = blocks.mutableSpan
        for term in found {
            body(Int(term), sets[Int(term)])
            sets[Int(term)] = 0
        }
    }

    @inline(never)
    private mutating func addShortGrams(of text: UnsafeRawBufferPointer, length: Int, bit: UInt8) {
        let layout = layout
        let first = count
        // A term is below `termCount`, and is counted once.
        count = unsafe blocks.withUnsafeMutableBufferPointer { blocks in
            unsafe terms.withUnsafeMutableBufferPointer { terms in
                var count = first
                @inline(__always)
                func add(_ gram: UInt32) {
                    let hasZero = (gram &- 0x01_0101) & ~gram & 0x80_8080 != 0
                    if hasZero { return }
                    // The processor could not predict a branch on whether the term is new.
                    let term = layout.term(of: gram)
                    let old = unsafe blocks[term]
                    unsafe blocks[term] = old | bit
                    unsafe terms[count] = UInt32(truncatingIfNeeded: term)
                    count &+= old == 0 ? 1 : 0
                }
                @inline(__always)
                func trigram(at index: Int) -> UInt32 {
                    unsafe text.loadUnaligned(fromByteOffset: index, as: UInt32.self).littleEndian
                        & 0xff_ffff
                }
                for index in 0..<length - 2 { add(trigram(at: index)) }
                for start in stride(from: 0, to: length, by: 16) {
                    var separators =
                        unsafe grepvine_lanes_between(text.address(start), 0x3a, 0x3a)
                        | grepvine_lanes_between(text.address(start), 0x3d, 0x3d)
                    while separators != 0 {
                        let grams = Gram.valueGrams(
                            of: trigram(at: start + separators.trailingZeroBitCount + 1))
                        add(grams.0)
                        add(grams.1)
                        separators &= separators &- 1
                    }
                }
                return count
            }
        }
    }

    /// Writes the folded text between two line feeds, and then the padding. Control bytes and
    /// invalid UTF-8 become zeros. Returns the length without the padding.
    @inline(never)
    private static func fold(
        _ text: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
    ) -> Int {
        var index = 0
        var length = 0
        func append(_ byte: UInt8) {
            unsafe output[length] = byte
            length &+= 1
        }
        append(10)
        while index < text.count {
            let byte = unsafe text[index]
            if (32...126).contains(byte), index + 16 <= text.count {
                let bytes = unsafe grepvine_lowercased(text.address(index))
                unsafe output.storeBytes(of: bytes, toByteOffset: length, as: SIMD16<UInt8>.self)
                let others = unsafe ~grepvine_lanes_between(text.address(index), 32, 126)
                index &+= others.trailingZeroBitCount
                length &+= others.trailingZeroBitCount
            } else if byte >= 0x80,
                let (scalar, size) = unsafe UTF8Decoding.scalar(in: text, at: index)
            {
                UTF8Decoding.forEachByte(of: CaseFoldTable.shared.folded(scalar), append)
                index &+= size
            } else {
                append(CaseFoldTable.shared.bytes[Int(byte)])
                index &+= 1
            }
        }
        append(10)
        unsafe output.storeBytes(of: .zero, toByteOffset: length, as: SIMD32<UInt8>.self)
        return length
    }
}
