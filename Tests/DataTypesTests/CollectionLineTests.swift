import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Commands applied directly to the encoded lines of a collection")
struct CollectionLineTests {
    private static let names: [[UInt8]] = [
        "", "a", "b", "aa", "a\tb", "a\nb", "a\\", "\\", "\t", "a long element with some words",
    ].map { Array($0.utf8) }

    private static let context = AtomicCommand.Context(
        now: WallTime(milliseconds: 1000), maxValueSize: 300)

    /// Returns a random command for `type`. Some are eligible for the fast path and some are not.
    private static func randomCommand(_ type: ContentType, _ generator: inout SeededGenerator)
        -> AtomicCommand
    {
        func name(_ generator: inout SeededGenerator) -> [UInt8] {
            names.randomElement(using: &generator)!
        }
        func number(_ number: Int) -> [UInt8] { Array(String(number).utf8) }
        func randomIndex() -> [UInt8] { number(Int.random(in: -4...4, using: &generator)) }
        func score() -> [UInt8] {
            Array(
                ["1", "2.5", "(2.5", "-3", "1e30", "inf", "-inf", "(1", "7", "x"]
                    .randomElement(using: &generator)!.utf8)
        }
        let (one, other) = (name(&generator), name(&generator))
        let choices: [(String, [[UInt8]])]
        switch type {
        case .list:
            choices = [
                ("rpush", [one]), ("rpush", [one, other]), ("lpush", [one]),
                ("lpush", [one, other]),
                ("rpushx", [one]), ("lpushx", [one]), ("lpop", []), ("rpop", []), ("llen", []),
                ("lpop", [number(2)]), ("rpop", [number(3)]),
                ("lrange", [randomIndex(), randomIndex()]),
            ]
        case .hash:
            choices = [
                ("hset", [one, other]), ("hget", [one]), ("hexists", [one]), ("hdel", [one]),
                ("hsetnx", [one, other]), ("hincrby", [one, randomIndex()]), ("hstrlen", [one]),
                ("hset", [one, randomIndex()]),
            ]
        case .sortedSet:
            let ends = [score(), score()]
            let option = Array(
                ["NX", "XX", "GT", "LT", "CH", "INCR"].randomElement(using: &generator)!.utf8)
            let (limit, scores) = (Array("LIMIT".utf8), Array("WITHSCORES".utf8))
            choices = [
                ("zadd", [score(), one]), ("zadd", [score(), one, score(), other]),
                ("zadd", [option, score(), one]), ("zincrby", [score(), one]), ("zrem", [one]),
                ("zscore", [one]), ("zrank", [one]), ("zrevrank", [one]), ("zcard", []),
                ("zrange", [randomIndex(), randomIndex()]),
                ("zrange", [randomIndex(), randomIndex(), scores]),
                ("zrange", [randomIndex(), randomIndex(), Array("rev".utf8)]),
                ("zrange", ends + [Array("byscore".utf8)]),
                ("zrevrange", [randomIndex(), randomIndex(), scores]), ("zcount", ends),
                ("zrangebyscore", ends + [limit, number(1), number(2)]),
                ("zrevrangebyscore", ends + [limit, number(0), number(2)]),
                ("zremrangebyscore", ends), ("zpopmin", []), ("zpopmax", [number(2)]),
            ]
        default:
            choices = [
                ("sadd", [one]), ("sadd", [one, other]), ("srem", [one]), ("sismember", [one]),
                ("scard", []),
            ]
        }
        let (command, arguments) = choices.randomElement(using: &generator)!
        return AtomicCommand([Array(command.utf8)] + arguments)
    }

    @Test(
        "the fast path gives the same reply and value as the path that parses all elements", .long,
        arguments: [.list, .hash, .set, .sortedSet] as [ContentType])
    func equal(type: ContentType) {
        var generator = SeededGenerator(seed: 11)
        var fastPathCount = 0
        for _ in 0..<300 {
            var value: StoredValue?
            for _ in 0..<40 {
                let command = Self.randomCommand(type, &generator)
                // Compare the encoded value, as loaded from the store, with a parsed copy.
                var text = value.map { StoredValue($0.bytes, $0.contentType, expiry: $0.expiry) }
                var parsed = text
                parsed?.parse()
                var tried = text
                fastPathCount += command.apply(toLinesOf: &tried, Self.context) == nil ? 0 : 1
                let reply = command.apply(to: &text, Self.context)
                #expect(reply == command.apply(to: &parsed, Self.context), "\(command)")
                #expect(text?.bytes == parsed?.bytes, "\(command)")
                value = text
            }
        }
        #expect(fastPathCount > 1000)
    }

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

    @Test(
        "a batch of edits to a large collection gives the same results as the parsed path", .long,
        arguments: [.hash, .set, .sortedSet] as [ContentType])
    func edited(type: ContentType) {
        var generator = SeededGenerator(seed: 5)
        let long = AtomicCommand.Context(now: WallTime(milliseconds: 1000), maxValueSize: 1 << 20)
        let elements = (0..<900).map { number in
            CollectionElement(
                Array("element number \(number)".utf8),
                type == .set ? nil : [48 + UInt8(number / 100)])
        }
        var (edited, parsed) = (StoredValue?.none, StoredValue?.none)
        edited = StoredValue(CollectionTextCodec.encode(elements), type)
        parsed = edited
        edited?.prepare(forCommands: 400)
        parsed?.parse()
        #expect(edited?.isEdited == true)
        var stillEdited = 0
        for _ in 0..<400 {
            let command = Self.randomCommand(type, &generator)
            let reply = command.apply(inBatchTo: &edited, long)
            #expect(reply == command.apply(to: &parsed, long), "\(command)")
            stillEdited += edited?.isEdited == true ? 1 : 0
        }
        #expect(stillEdited > 0)
        #expect(edited?.bytes == parsed?.bytes)
    }

    @Test(
        "a batch of edits applies options to every member, and counts each removal once", .long,
        arguments: [
            (AtomicCommand("zadd", "xx", "ch", "2", "a", "2", "b"), 1),
            (AtomicCommand("zadd", "gt", "ch", "0", "a"), 0),
            (AtomicCommand("zrem", "a", "b", "c"), 1),
        ] as [(AtomicCommand, Int)])
    func editedWithSeveralArguments(command: AtomicCommand, count: Int) {
        let text = Array("a\t1\n".utf8)
        var edited: StoredValue? = StoredValue(
            .edited(CollectionEditOverlay(text, isByScore: true)), .sortedSet, expiry: nil)
        var parsed: StoredValue? = StoredValue(text, .sortedSet)
        parsed?.parse()
        let context = AtomicCommand.Context(now: Self.context.now, maxValueSize: 1 << 20)
        #expect(command.apply(inBatchTo: &edited, context) == .count(count))
        #expect(command.apply(to: &parsed, context) == .count(count))
        #expect(edited?.bytes == parsed?.bytes)
    }

    @Test("hash commands treat an expired field as absent in an unparsed value")
    func expiringFields() {
        let text = CollectionTextCodec.encode([
            CollectionElement([97], [1], expiry: WallTime(milliseconds: 999)),
            CollectionElement([98], [2], expiry: WallTime(milliseconds: 1001)),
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

    @Test("lines are counted and located at any byte offset")
    func lines() {
        for count in 0..<40 {
            let elements = (0..<count).map {
                CollectionElement(Array(repeating: 120, count: $0 % 11))
            }
            let text = CollectionTextCodec.encode(elements)
            #expect(CollectionTextCodec.count(text) == count)
            let end = CollectionTextCodec.end(ofFirst: min(3, count), in: text)
            #expect(CollectionTextCodec.decode(Array(text[..<end])) == Array(elements.prefix(3)))
            let start = CollectionTextCodec.start(ofLast: min(3, count), in: text)
            #expect(CollectionTextCodec.decode(Array(text[start...])) == Array(elements.suffix(3)))
        }
    }
}
