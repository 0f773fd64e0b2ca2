import GrepvineDistCore
import Testing

@Suite("The byte reader")
struct ByteReaderTests {
    @Test(
        "a list is read only if it is complete, valid and within its limit",
        arguments: [
            ([0], []), ([2, 1, 0], [true, false]), ([], nil), ([2, 1], nil), ([1, 2], nil),
            ([3, 1, 1, 1], nil),
        ] as [([UInt8], [Bool]?)])
    func list(_ bytes: [UInt8], _ expected: [Bool]?) {
        var reader = ByteReader(bytes)
        let flags = reader.readList(count: reader.readUInt8(), upTo: 2) { $0.readFlag() }
        #expect(flags == expected)
    }
}
