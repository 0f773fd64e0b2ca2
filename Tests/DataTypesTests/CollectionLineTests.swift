import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

@Suite("The encoded lines of a collection")
struct CollectionLineTests {
    private static let context = AtomicCommand.Context(
        now: GrepvineTime(milliseconds: 1000), maxValueSize: 300)

    @Test("binary search finds the first sorted line at or above a score")
    func binarySearch() {
        for count in 0..<20 {
            let elements = (0..<count).map { CollectionElement([97], Array(String($0 * 2).utf8)) }
            let text = CollectionTextCodec.encode(elements)
            for score in -1...count * 2 {
                let start = CollectionTextCodec.firstLine(in: text) {
                    ScoredMember(CollectionTextCodec.element($0)).score < Double(score)
                }
                let rest = CollectionTextCodec.decode(Array(text[start...]))
                #expect(rest == elements.filter { ScoredMember($0).score >= Double(score) })
            }
        }
    }

    @Test("hash commands treat an expired field as absent in an unparsed value")
    func expiringFields() {
        let text = CollectionTextCodec.encode([
            CollectionElement([97], [1], expiry: GrepvineTime(milliseconds: 999)),
            CollectionElement([98], [2], expiry: GrepvineTime(milliseconds: 1001)),
            CollectionElement([99], [3]),
        ])
        var value: StoredValue? = StoredValue(text, .hash)
        let replies = ["a", "b", "c"].map {
            AtomicCommand("hget", $0).apply(to: &value, Self.context)
        }
        #expect(replies == [.null, .bytes([2]), .bytes([3])])
        #expect(AtomicCommand("hset", "a", "x").apply(to: &value, Self.context) == .integer(1))
        #expect(AtomicCommand("hget", "a").apply(to: &value, Self.context) == .text("x"))
    }

    @Test("a name is found only as a whole first column, at any byte offset")
    func names() {
        let names = ["", "a", "aa", "a\tb", "a\nb", "a\\", "a long element with some words"]
        for padding in 0..<40 {
            let first = CollectionElement(Array(repeating: 120, count: padding + 1), [97])
            let elements = [first] + names.map { CollectionElement(Array($0.utf8), [97]) }
            let text = CollectionTextCodec.encode(elements)
            for element in elements {
                let line = CollectionTextCodec.line(of: element.name, in: text)
                #expect(line.map { CollectionTextCodec.element(text[$0]) } == element)
            }
            #expect(CollectionTextCodec.line(of: Array("a long".utf8), in: text) == nil)
        }
    }

    @Test("lines are counted and located at any byte offset")
    func lines() {
        for count in Array(0..<40) + [5000] {
            let elements = (0..<count).map {
                CollectionElement(Array(repeating: 120, count: $0 % 11))
            }
            let text = CollectionTextCodec.encode(elements)
            #expect(CollectionTextCodec.count(text) == count)
            let end = CollectionTextCodec.end(ofFirst: min(3, count), in: text)
            #expect(CollectionTextCodec.decode(Array(text[..<end])) == Array(elements.prefix(3)))
            let most = CollectionTextCodec.end(ofFirst: count * 3 / 4, in: text)
            #expect(CollectionTextCodec.decode(Array(text[..<most])).count == count * 3 / 4)
            let start = CollectionTextCodec.start(ofLast: min(3, count), in: text)
            #expect(CollectionTextCodec.decode(Array(text[start...])) == Array(elements.suffix(3)))
        }
    }

    @Test(
        "a byte that needs an escape survives at every offset", arguments: [9, 10, 92] as [UInt8])
    func escapes(byte: UInt8) {
        for offset in 0..<40 {
            var value: [UInt8] = (0..<40).map { $0.isMultiple(of: 2) ? 8 : 11 }
            value[offset] = byte
            value[39] = byte
            let elements = [CollectionElement(value, value), CollectionElement([], [])]
            let text = CollectionTextCodec.encode(elements)
            #expect(text.count == 84 + (offset == 39 ? 2 : 4))
            #expect(CollectionTextCodec.decode(text) == elements)
        }
    }
}
