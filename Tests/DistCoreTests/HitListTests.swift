import TestSupport
import Testing

@testable import GrepvineDistCore

@Suite("Flat lists of grep hits")
struct HitListTests {
    private static let hits = [
        GrepHit(key: "a", version: .zero, matchingLines: 0),
        GrepHit(
            key: GrepvineKey([0, 255]),
            version: GrepvineVersion(clock: HybridTimestamp(rawValue: 7), origin: .max),
            matchingLines: 1, matches: 2,
            lines: [
                .init(number: 1, offset: 0, text: [], isMatch: false),
                .init(
                    number: 300, offset: 1 << 33, text: Array(repeating: 97, count: 200),
                    isMatch: true, matches: [0..<0, 130..<200], hasLineFeed: false),
            ], binaryOffset: 0, encodings: [.zlib, .damaged]),
        GrepHit(key: "counted", version: .zero, matchingLines: 70_000, matches: 1 << 35),
    ]

    private static func encoded(_ list: HitList) -> [UInt8] {
        var writer = ByteWriter()
        list.write(to: &writer)
        return writer.bytes
    }

    private static func decoded(_ bytes: [UInt8]) -> HitList? {
        bytes.withUnsafeBytes { HitList(decoding: $0) }
    }

    @Test("hits survive copies between lists, removal and encoding")
    func roundTrip() {
        let list = HitList(Self.hits)
        #expect(Array(list) == Self.hits)
        #expect(list.size == 10 + 3 * 64 + 200 + 2 * 32)
        var copy = HitList()
        for index in [2, 1, 1] { copy.append(index, of: list) }
        copy.removeLast()
        #expect(copy == [Self.hits[2], Self.hits[1]])
        for list in [list, copy, []] { #expect(Self.decoded(Self.encoded(list)) == list) }
    }

    @Test("a damaged encoding is rejected unless it is the encoding of other valid hits")
    func damage() {
        let bytes = Self.encoded(HitList(Self.hits))
        for length in bytes.indices { #expect(Self.decoded(Array(bytes[..<length])) == nil) }
        #expect(Self.decoded(bytes + [0]) == nil)
        for index in bytes.indices {
            for value in [0, 1, 0x7f, 0x80, 0xff] as [UInt8] {
                var damaged = bytes
                damaged[index] = value
                guard let list = Self.decoded(damaged) else { continue }
                #expect(Self.encoded(HitList(Array(list))) == damaged)
                #expect(list.allSatisfy { !$0.key.bytes.isEmpty })
            }
        }
    }

    @Test("keys compare as `GrepvineKey` does, at every length")
    func order() {
        var random = SeededGenerator(testSeed: 3)
        let keys = (0..<60).map { _ in
            let common = [UInt8](repeating: 7, count: Int.random(in: 1...18, using: &random))
            return GrepvineKey(
                common + (0..<2).map { _ in [0, 7, 255].randomElement(using: &random)! })
        }
        let list = HitList(keys.map { GrepHit(key: $0, version: .zero, matchingLines: 1) })
        for (left, one) in keys.enumerated() {
            let found = keys.indices.map {
                list.compare(at: left, with: $0, of: list, in: .key).signum()
            }
            #expect(found == keys.map { one < $0 ? -1 : one == $0 ? 0 : 1 })
            #expect(list.partition(at: left) == Partition(of: one))
        }
    }
}
