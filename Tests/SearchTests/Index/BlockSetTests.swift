import Testing

@testable import GrepvineSearch

@Suite("Block sets")
struct BlockSetTests {
    @Test("a block set finds its lowest member in a range")
    func first() {
        let set = BlockSet(blockCount: 200, [0..<3, 63..<129, 199..<200])
        #expect(set.count == 70)
        let ranges = [0..<200, 3..<200, 3..<63, 128..<200, 129..<200, 129..<199, 5..<5]
        #expect(ranges.map(set.first) == [0, 63, nil, 128, 199, nil, nil])
    }
}
