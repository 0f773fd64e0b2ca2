import GrepvineDistCore
import Testing

@testable import GrepvineSearch

@Suite("Posting lists")
struct PostingListTests {
    private static let trigram = Trigram(bits: 0x616263)

    private static func read(
        _ encoding: PostingList.Encoding, _ bytes: [UInt8], blocks: Int, length: Int? = nil
    ) -> [Int]? {
        let list = PostingList(
            trigram: trigram, encoding: encoding, range: 0..<(length ?? bytes.count))
        return bytes.withUnsafeBytes {
            var set = BlockSet(blockCount: blocks, [0..<blocks])
            guard list.intersect(&set, IndexSection($0)) else { return nil }
            return (0..<set.words.count * 64).filter(set.contains)
        }
    }

    @Test(
        "a list names all its blocks in the encoding that its size budget allows",
        arguments: [1, 7, 64, 65, 1000, 20_000], [Int.max, 0])
    func roundTrip(blocks: Int, maxBytes: Int) throws {
        var random = SeededGenerator(seed: UInt64(blocks))
        for density in [0.0, 0.001, 0.01, 0.1, 0.5, 0.99] {
            let numbers = (0..<blocks).filter {
                $0 == blocks - 1 || Double.random(in: 0..<1, using: &random) < density
            }
            var writer = PostingWriter()
            for number in numbers {
                var trigrams = [Self.trigram.bits]
                trigrams.withUnsafeMutableBufferPointer { writer.count($0, in: number) }
            }
            let dictionary = writer.layOut(blockCount: blocks, maxBytes: maxBytes)
            for number in numbers {
                var trigrams = [Self.trigram.bits]
                trigrams.withUnsafeMutableBufferPointer { writer.write($0, in: number) }
            }
            let encoding = try #require(PostingList.Encoding(rawValue: dictionary[13] & 3))
            let bytes = writer.finish()
            let found = try #require(Self.read(encoding, bytes, blocks: blocks))
            #expect(Set(found).isSuperset(of: numbers))
            if maxBytes == 0 {
                #expect(bytes.count <= numbers.count / 8 + 8)
            } else if encoding != .everyBlock {
                #expect(found == numbers)
            }
        }
    }

    @Test("out-of-range blocks, duplicate blocks and wrong lengths are rejected")
    func rejected() {
        let cases: [(PostingList.Encoding, [UInt8])] = [
            (.deltas, [11]), (.deltas, [3, 0]), (.deltas, [3, 8]),
            (.deltas, [0x80]), (.deltas, [0xff, 0xff, 0xff, 0xff, 0x7f]),
            (.bitmap, [1]), (.bitmap, Array(repeating: 1, count: 16)),
            (.folded, []), (.folded, Array(repeating: 1, count: 9)),
        ]
        for (encoding, bytes) in cases {
            #expect(Self.read(encoding, bytes, blocks: 10) == nil, "\(encoding) \(bytes)")
        }
        #expect(Self.read(.deltas, [1, 1], blocks: 10, length: 5) == nil)
    }

    @Test("decoding arbitrary bytes terminates and yields only valid blocks", arguments: 0..<4)
    func hostile(seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        for _ in 0..<300 {
            let bytes = (0..<Int.random(in: 0..<40, using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
            let blocks = Int.random(in: 0..<300, using: &random)
            for encoding in [PostingList.Encoding.deltas, .bitmap, .folded] {
                let found = Self.read(encoding, bytes, blocks: blocks) ?? []
                #expect(found.allSatisfy { $0 < blocks })
            }
        }
    }

    @Test("a block set finds its lowest member in a range")
    func first() {
        let set = BlockSet(blockCount: 200, [0..<3, 63..<129, 199..<200])
        #expect(set.count == 70)
        let ranges = [0..<200, 3..<200, 3..<63, 128..<200, 129..<200, 129..<199, 5..<5]
        #expect(ranges.map(set.first) == [0, 63, nil, 128, 199, nil, nil])
    }
}
