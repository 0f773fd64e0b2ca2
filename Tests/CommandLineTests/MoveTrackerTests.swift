import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineTools

/// Keys whose elements keep moving, and a copy of them that a `MoveTracker` directs.
private struct MovingKeys {
    private var random: SeededGenerator
    private let keys: [GrepvineKey]
    private let renames: Bool
    private var elements: [GrepvineKey: [Int]] = [:]
    private var versions: [GrepvineKey: GrepvineVersion] = [:]
    private var clock: UInt64 = 1
    private var unreported: [KeyMove] = []
    private var tracker = MoveTracker()
    private var copy: [GrepvineKey: [Int]] = [:]

    init(seed: UInt64, keys count: Int, elements total: Int, renames: Bool) {
        random = SeededGenerator(testSeed: seed)
        keys = (0..<count).map { GrepvineKey("k\($0)") }
        self.renames = renames
        for element in 0..<total { elements[keys[element % (count - 1)], default: []] += [element] }
        for key in keys { versions[key] = version }
    }

    private var version: GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 1)
    }

    /// Announces some moves, of which a few then fail.
    private mutating func move(times: Int) {
        for _ in 0..<times {
            let source = keys.filter { elements[$0] != nil }.shuffled(using: &random)[0]
            let destination = keys.filter { $0 != source }.shuffled(using: &random)[0]
            clock += 1
            unreported.append(
                KeyMove(
                    source: KeyMove.fingerprint(of: source), sourceClock: version.clock,
                    destination: destination, version: version,
                    wasAbsent: elements[destination] == nil))
            guard random.next() % 8 != 0 else { continue }
            let all = elements[source] ?? []
            let count = renames && elements[destination] == nil ? all.count : 1
            elements[destination, default: []] += all.prefix(count)
            elements[source] = count == all.count ? nil : Array(all.dropFirst(count))
            versions[source] = version
            versions[destination] = version
        }
    }

    /// Returns the elements of the copy, or nil if it does not settle. Moves fall between some of
    /// the reads, and before and after every look at the feed.
    mutating func copied() -> Set<Int>? {
        var wanted = keys
        for round in 0..<500 {
            var reads: [(key: GrepvineKey, version: GrepvineVersion?)] = []
            for key in wanted {
                if round == 0 || random.next() % 4 == 0 { move(times: 1) }
                copy[key] = elements[key] ?? copy[key]
                reads.append((key, elements[key] == nil ? nil : versions[key]))
            }
            move(times: 3)
            for move in (unreported + unreported).shuffled(using: &random) { tracker.add(move) }
            unreported = []
            wanted = tracker.advance(after: round == 0 ? [] : reads)
            if tracker.isSettled { return Set(copy.values.joined()) }
            move(times: 3)
        }
        return nil
    }
}

@Suite("A copy beside moves between keys")
struct MoveTrackerTests {
    @Test(
        "a copy ends although the moves never do, and has every element",
        arguments: [(2, 1), (2, 9), (3, 2), (5, 1), (5, 12)], [false, true])
    func completeness(_ size: (keys: Int, elements: Int), renames: Bool) {
        for seed in UInt64(1)...40 {
            var keys = MovingKeys(
                seed: seed, keys: size.keys, elements: size.elements, renames: renames)
            let copied = keys.copied()
            #expect(copied == Set(0..<size.elements), "seed \(seed)")
        }
    }

    @Test("a move from a key that was copied before it needs no read")
    func laterMove() {
        var tracker = MoveTracker()
        let first = tracker.advance(after: [])
        #expect(first.isEmpty && tracker.isSettled)
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 5), origin: 1)
        tracker.add(
            KeyMove(
                source: KeyMove.fingerprint(of: "a"), sourceClock: version.clock, destination: "b",
                version: version, wasAbsent: true))
        let second = tracker.advance(after: [])
        #expect(second.isEmpty && tracker.isSettled)
    }
}
