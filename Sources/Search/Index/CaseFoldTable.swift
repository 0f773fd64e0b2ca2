/// Maps each scalar to the canonical member of its case-folding class: the lowercase ASCII letter
/// if the class has one, otherwise the lowest scalar. For example, the Kelvin sign maps to k.
/// Folding never makes text longer.
///
/// Both the indexed text and a query's strings are folded. One index therefore serves
/// case-sensitive and case-insensitive searches, and a query need not enumerate the case variants
/// of its letters. NUL is folded to a line feed, so that the index also serves searches in which it
/// ends a line.
struct CaseFoldTable: Sendable {
    static let shared = CaseFoldTable()

    /// The folded value of each byte on its own; zero if that is not printable ASCII.
    let bytes: [UInt8]
    /// The table in pages of 256 scalars. Page 0 is a placeholder for all ranges without cased
    /// scalars.
    private let pages: [UInt32]
    private let pageOfBlock: [UInt16]

    /// The exclusive upper bound of scalars that have case.
    private static let end: UInt32 = 0x2_0000

    @inline(__always)
    func folded(_ scalar: UInt32) -> UInt32 {
        guard scalar < Self.end else { return scalar }
        let page = Int(pageOfBlock[Int(scalar >> 8)])
        guard page > 0 else { return scalar }
        return pages[page << 8 | Int(scalar & 0xff)]
    }

    private init() {
        var pages = [UInt32](repeating: 0, count: 256)
        var pageOfBlock = [UInt16](repeating: 0, count: Int(Self.end >> 8))
        let nul: (scalar: UInt32, equals: [UInt32]) = (0, [10])
        for (scalar, equals) in [nul] + CaseFolding.orbits {
            let canonical = equals.first { (0x61...0x7a).contains($0) } ?? equals[0]
            let block = Int(scalar >> 8)
            if pageOfBlock[block] == 0 {
                pageOfBlock[block] = UInt16(pages.count >> 8)
                pages += (0..<256).map { UInt32(block) << 8 | $0 }
            }
            pages[Int(pageOfBlock[block]) << 8 | Int(scalar & 0xff)] = canonical
        }
        self.pages = pages
        self.pageOfBlock = pageOfBlock
        bytes = (0...255).map { (byte: UInt8) -> UInt8 in
            guard byte.isPrintable else { return byte == 0 ? 10 : 0 }
            return (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
        }
    }
}
