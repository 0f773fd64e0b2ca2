import TestSupport
import Testing

@testable import GrepvineDistCore
@testable import GrepvineNodeCore

@Suite("Set reconciliation")
struct ReconciliationTests {
    /// Generates two shuffled sets with `common` shared entries and the given numbers of exclusive
    /// ones.
    private static func sets(
        common: Int, ours: Int, theirs: Int, _ generator: inout SeededGenerator
    ) -> (ours: [UInt64], theirs: [UInt64], onlyOurs: [UInt64], onlyTheirs: [UInt64]) {
        let shared = (0..<common).map { _ in generator.next() }
        let left = (0..<ours).map { _ in generator.next() }
        let right = (0..<theirs).map { _ in generator.next() }
        return (
            (shared + left).shuffled(using: &generator),
            (shared + right).shuffled(using: &generator),
            left.sorted(), right.sorted()
        )
    }

    @Test(
        "a small number of coded symbols yields the exact set difference (A2)",
        arguments: [
            (0, 1, 0), (500, 0, 0), (500, 1, 0), (500, 0, 1), (500, 3, 4), (2000, 40, 10),
            (300, 0, 700), (1000, 500, 500),
        ])
    func decode(common: Int, ours: Int, theirs: Int) {
        var generator = SeededGenerator(testSeed: UInt64(common + ours * 3 + theirs * 7))
        for _ in 0..<5 {
            let sets = Self.sets(common: common, ours: ours, theirs: theirs, &generator)
            var encoder = RatelessIBLTEncoder(sets.theirs)
            var decoder = RatelessIBLTDecoder(sets.ours)
            let step = max(1, (ours + theirs) / 16)
            while !decoder.isComplete, decoder.count < 4 * (ours + theirs) + 64 {
                let first = decoder.count
                encoder.extend(to: first + step)
                decoder.add(Array(encoder.symbols[first...]))
            }
            #expect(decoder.isComplete && !decoder.hasFailed)
            #expect(decoder.ours == sets.onlyOurs)
            #expect(decoder.theirs == sets.onlyTheirs)
            if ours + theirs >= 500 { #expect(decoder.count < (ours + theirs) * 8 / 5) }
        }
    }

    @Test("coded symbols are the same whether generated at once or incrementally")
    func rateless() {
        var generator = SeededGenerator(testSeed: 3)
        let entries = (0..<300).map { _ in generator.next() }
        var atOnce = RatelessIBLTEncoder(entries)
        atOnce.extend(to: 500)
        var incremental = RatelessIBLTEncoder(entries.reversed())
        for count in [1, 2, 7, 8, 100, 99, 499, 500] { incremental.extend(to: count) }
        #expect(incremental.symbols == atOnce.symbols)
    }

    @Test("decoding forged symbols terminates and reports no entry twice")
    func hostile() {
        var generator = SeededGenerator(testSeed: 4)
        for _ in 0..<300 {
            let own = (0..<Int.random(in: 0...40, using: &generator)).map { _ in generator.next() }
            var decoder = RatelessIBLTDecoder(own)
            for _ in 0..<4 {
                let symbols = (0..<Int.random(in: 1...60, using: &generator)).map {
                    _ -> CodedSymbol in
                    // Half of the symbols have a valid checksum and a count of one, so they look
                    // decodable.
                    let sum = generator.next() % 4 == 0 ? 7 : generator.next()
                    let isSingle = generator.next() % 2 == 0
                    return CodedSymbol(
                        sum: sum,
                        checksum: isSingle
                            ? CodedSymbol.checksum(sum) : UInt32(truncatingIfNeeded: sum),
                        count: isSingle ? 1 : Int64(bitPattern: generator.next()))
                }
                decoder.add(symbols)
            }
            let found = decoder.ours + decoder.theirs
            #expect(Set(found).count == found.count)
        }
    }

    @Test("coded symbols round-trip, and a truncated encoding is rejected")
    func codec() {
        var generator = SeededGenerator(testSeed: 5)
        for count in [0, 1, 2, 50] {
            var encoder = RatelessIBLTEncoder((0..<200).map { _ in generator.next() })
            encoder.extend(to: 3 + count)
            var symbols = Array(encoder.symbols[3...])
            if count > 1 {
                symbols[0] = CodedSymbol(sum: .max, checksum: .max, count: .min)
                symbols[1] = CodedSymbol(sum: 0, checksum: 0, count: .max)
            }
            var writer = ByteWriter()
            writer.write(symbols, from: 3, of: 200)
            func decoded(_ bytes: ArraySlice<UInt8>) -> (symbols: [CodedSymbol]?, unread: Int) {
                var rest = bytes.span.bytes
                let symbols = try? rest.readSymbols(from: 3, count: count, of: 200)
                return (symbols, rest.byteCount)
            }
            #expect(decoded(writer.bytes[...]) == (symbols, 0))
            for length in writer.bytes.indices {
                #expect(decoded(writer.bytes[..<length]).symbols == nil)
            }
        }
    }

    @Test("the difference of two sorted lists has the entries exclusive to each")
    func lists() {
        var generator = SeededGenerator(testSeed: 6)
        for _ in 0..<50 {
            let sets = Self.sets(
                common: Int.random(in: 0...30, using: &generator),
                ours: Int.random(in: 0...5, using: &generator),
                theirs: Int.random(in: 0...5, using: &generator), &generator)
            let parts = ReconciliationEncoding.difference(sets.ours.sorted(), sets.theirs.sorted())
            #expect(parts.ours == sets.onlyOurs && parts.theirs == sets.onlyTheirs)
        }
    }

    @Test("a plan requests more symbols each round, or the full list when that is smaller")
    func plan() {
        #expect(ReconciliationEncoding.next(ours: 255, theirs: 9000, sent: 0) == .list)
        #expect(ReconciliationEncoding.next(ours: 100_000, theirs: 10, sent: 0) == .list)
        #expect(ReconciliationEncoding.next(ours: 1000, theirs: 1_000_000_000, sent: 0) == .list)
        #expect(
            ReconciliationEncoding.next(ours: 8000, theirs: 8000, sent: 0, expected: 100)
                == .symbols(140))
        #expect(
            ReconciliationEncoding.next(ours: 8000, theirs: 8000, sent: 0, expected: .max)
                == .symbols(2800), "the expected difference is capped at a quarter of the entries")
        var sent = 0
        var rounds = 0
        while case .symbols(let count) = ReconciliationEncoding.next(
            ours: 8000, theirs: 8000, sent: sent)
        {
            #expect(count > sent)
            sent = count
            rounds += 1
        }
        #expect(rounds > 3 && rounds < 40)
    }

    @Test(
        "the estimated number of differences grows with the number of differing partitions",
        arguments: [(0, 0), (1, 1), (10, 10), (100, 105), (640, 1000), (1024, 2800)])
    func expectation(_ differing: Int, _ expected: Int) {
        let found = ReconciliationEncoding.expectedDifferences(differing: differing, of: 1024)
        #expect(abs(found - expected) <= expected / 20)
    }

    private static func tree(salt: UInt64, _ changed: [UInt16: UInt64] = [:]) -> MerkleTree {
        MerkleTree(salt: salt, of: Partition.all.filter { $0.number % 3 != 0 }) { partition in
            PartitionDigest(
                count: 5, low: changed[partition.number] ?? UInt64(partition.number), high: 0)
        }
    }

    @Test("a changed partition changes the Merkle root, one branch and one leaf (A1)")
    func tree() {
        let first = Self.tree(salt: 1)
        #expect(first.root == Self.tree(salt: 1).root)
        #expect(first.root != Self.tree(salt: 2).root)
        for number in [1, 31, 32, 500, 1022] as [UInt16] {
            let other = Self.tree(salt: 1, [number: 99_999])
            #expect(other.root != first.root)
            let branches = (0..<MerkleTree.branches).filter {
                other.branch($0) != first.branch($0)
            }
            #expect(branches == [Int(number) / MerkleTree.width])
            let leaves = Partition.all.filter { other.leaf($0) != first.leaf($0) }
            #expect(leaves.map(\.number) == [number])
        }
        #expect(!first.isShared(Partition(number: 3)) && first.isShared(Partition(number: 4)))
        #expect(MerkleTree(salt: 1, of: []) { _ in PartitionDigest.empty }.isEmpty)
    }

    @Test(
        "the anti-entropy interval doubles up to ten minutes and resets on a difference"
    )
    func pace() {
        var schedule = AntiEntropySchedule(minInterval: .seconds(10))
        var now = Instant.start
        var intervals: [Duration] = []
        for jitter in 0..<12 as Range<UInt64> {
            schedule.recordInSync(now: now, jitter: jitter &* 0x9e37_79b9_7f4a_7c15 >> 1)
            intervals.append(schedule.next - now)
            now = schedule.next
        }
        #expect(intervals[0] >= .milliseconds(7500) && intervals[0] <= .milliseconds(12_500))
        #expect(intervals[11] >= .seconds(450) && intervals[11] <= .seconds(750))
        schedule.recordInSync(now: now, jitter: 0)
        schedule.expedite(now + .seconds(1))
        #expect(schedule.next == now + .seconds(1))
        schedule.recordDifference(now: now, jitter: 0)
        #expect(schedule.next - now <= .milliseconds(12_500))
    }
}
