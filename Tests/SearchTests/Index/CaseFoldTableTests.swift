import GrepvineDistCore
import Testing

@testable import GrepvineSearch

@Suite("Case folding for the trigram index")
struct CaseFoldTableTests {
    @Test("case variants fold to one representative that is never longer in UTF-8")
    func representatives() {
        let table = CaseFoldTable.shared
        for value in UInt32(1)...0x2_0000 {
            guard let scalar = Unicode.Scalar(value) else { continue }
            let folded = table.folded(value)
            if table.folded(folded) != folded { Issue.record("U+\(value): no stand-in") }
            if folded != value {
                #expect(CaseFolding.closure(of: ScalarSet(value)).contains(folded))
                let representative = Unicode.Scalar(folded)
                #expect(String(representative!).utf8.count <= String(scalar).utf8.count)
            }
            guard scalar.properties.changesWhenCaseMapped else { continue }
            for equal in CaseFolding.closure(of: ScalarSet(value)).ranges.flatMap({ Array($0) }) {
                #expect(table.folded(equal) == folded)
            }
        }
        #expect(table.folded(0x212a) == 0x6b)
        #expect(table.folded(0x17f) == 0x73)
        for byte in UInt8.min...UInt8.max {
            let expected: UInt32 = byte == 0 || byte.isPrintable ? table.folded(UInt32(byte)) : 0
            #expect(UInt32(table.bytes[Int(byte)]) == expected)
        }
    }
}
