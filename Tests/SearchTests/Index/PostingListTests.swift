import GrepvineDistCore
import Testing

@testable import GrepvineSearch

@Suite("Posting lists")
struct PostingListTests {
    private static func read(_ list: PostingList, _ bytes: [UInt8], blocks: Int) -> [Int]? {
        bytes.withUnsafeBytes {
            var set = BlockSet(blockCount: blocks)
            guard list.read(IndexSection($0), into: &set) else { return nil }
            return (0..<blocks).filter(set.contains)
        }
    }

    @Test(
        "a posting list round-trips in the shorter encoding",
        arguments: [1, 7, 8, 64, 65, 1000, 16_384])
    func roundTrip(blocks: Int) {
        var random = SeededGenerator(seed: UInt64(blocks))
        for density in [0.0, 0.001, 0.01, 0.1, 0.5, 0.99, 1] {
            let numbers = (0..<blocks).filter { _ in
                Double.random(in: 0..<1, using: &random) < density
            }
            var bytes: [UInt8] = [1, 2, 3]
            let encoding = numbers.map { UInt32($0) }.withUnsafeBufferPointer {
                PostingList.encode($0, blockCount: blocks, into: &bytes)
            }
            let list = PostingList(encoding: encoding, range: 3..<bytes.count)
            #expect(Self.read(list, bytes, blocks: blocks) == numbers)
            #expect(list.range.count <= (blocks + 7) / 8)
            #expect(bytes.prefix(3) == [1, 2, 3])
        }
    }

    @Test("out-of-range blocks, duplicate blocks and wrong lengths are rejected")
    func rejected() {
        let cases: [(PostingList.Encoding, [UInt8])] = [
            (.deltas, [10]), (.deltas, [3, 0]), (.deltas, [3, 7]),
            (.deltas, [0x80]), (.deltas, [0xff, 0xff, 0xff, 0xff, 0x7f]),
            (.bitmap, [1]), (.bitmap, [1, 4]), (.bitmap, [1, 2, 3]),
        ]
        for (encoding, bytes) in cases {
            let list = PostingList(encoding: encoding, range: 0..<bytes.count)
            #expect(Self.read(list, bytes, blocks: 10) == nil, "\(encoding) \(bytes)")
        }
        let beyond = PostingList(encoding: .deltas, range: 0..<5)
        #expect(Self.read(beyond, [1, 1], blocks: 10) == nil)
    }

    @Test("decoding arbitrary bytes terminates and yields only valid blocks", arguments: 0..<4)
    func hostile(seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        for _ in 0..<500 {
            let bytes = (0..<Int.random(in: 0..<40, using: &random)).map { _ in
                UInt8.random(in: 0...255, using: &random)
            }
            let blocks = Int.random(in: 0..<300, using: &random)
            for encoding in [PostingList.Encoding.deltas, .bitmap] {
                let list = PostingList(encoding: encoding, range: 0..<bytes.count)
                let found = Self.read(list, bytes, blocks: blocks) ?? []
                #expect(found.allSatisfy { $0 < blocks })
            }
        }
    }

    @Test("a block set reports its runs of consecutive blocks")
    func runs() {
        var set = BlockSet(blockCount: 200)
        let inserted = [0, 1, 2, 63, 64, 65, 100, 199, 200, -1].map { set.insert($0) }
        #expect(inserted == Array(repeating: true, count: 8) + [false, false])
        #expect(set.runs == [0..<3, 63..<66, 100..<101, 199..<200])
        #expect(set.count == 8)
        #expect(BlockSet(blockCount: 70, all: true).count == 70)
        #expect(BlockSet(blockCount: 64, all: true).runs == [0..<64])
    }
}
