import GrepvineDistCore
import Testing

@testable import GrepvineGossip

@Suite("Lists in gossip messages")
struct ListDecodingTests {
    @Test(
        "a list is read only if it is complete, valid and within its limit",
        arguments: [
            ([0], []), ([2, 1, 0], [true, false]), ([], nil), ([2, 1], nil), ([1, 2], nil),
            ([3, 1, 1, 1], nil),
        ] as [([UInt8], [Bool]?)])
    func list(_ bytes: [UInt8], _ expected: [Bool]?) {
        var body = bytes.span.bytes
        let flags: [Bool]? = try? body.readList(count: body.read(UInt8.self), upTo: 2)
        #expect(flags == expected)
    }
}
