import GrepvineDistCore
import Testing

@testable import GrepvineDataTypes

@Suite("Commands on the text of collections")
struct LineTests {
    private static let names: [[UInt8]] = [
        "", "a", "b", "aa", "a\tb", "a\nb", "a\\", "\\", "\t", "a long element with some words",
    ].map { Array($0.utf8) }

    private static let context = AtomicCommand.Context(
        now: WallTime(milliseconds: 1000), maxValueSize: 300)

    /// Commands that may take the short way, and some that cannot.
    private static func operation(_ type: ContentType, _ dice: inout SeededGenerator)
        -> AtomicCommand
    {
        func name(_ dice: inout SeededGenerator) -> [UInt8] { names.randomElement(using: &dice)! }
        func number(_ number: Int) -> [UInt8] { Array(String(number).utf8) }
        func place() -> [UInt8] { number(Int.random(in: -4...4, using: &dice)) }
        func score() -> [UInt8] {
            Array(
                ["1", "2.5", "(2.5", "-3", "1e30", "inf", "-inf", "(1", "7", "x"]
                    .randomElement(using: &dice)!.utf8)
        }
        let (one, other) = (name(&dice), name(&dice))
        let choices: [(String, [[UInt8]])]
        switch type {
        case .list:
            choices = [
                ("rpush", [one]), ("rpush", [one, other]), ("lpush", [one]),
                ("lpush", [one, other]),
                ("rpushx", [one]), ("lpushx", [one]), ("lpop", []), ("rpop", []), ("llen", []),
                ("lpop", [number(2)]), ("rpop", [number(3)]), ("lrange", [place(), place()]),
            ]
        case .hash:
            choices = [
                ("hset", [one, other]), ("hget", [one]), ("hexists", [one]), ("hdel", [one]),
                ("hsetnx", [one, other]), ("hincrby", [one, place()]), ("hstrlen", [one]),
                ("hset", [one, place()]),
            ]
        case .sortedSet:
            let ends = [score(), score()]
            let option = Array(
                ["NX", "XX", "GT", "LT", "CH", "INCR"].randomElement(using: &dice)!.utf8)
            let (limit, scores) = (Array("LIMIT".utf8), Array("WITHSCORES".utf8))
            choices = [
                ("zadd", [score(), one]), ("zadd", [score(), one, score(), other]),
                ("zadd", [option, score(), one]), ("zincrby", [score(), one]), ("zrem", [one]),
                ("zscore", [one]), ("zrank", [one]), ("zrevrank", [one]), ("zcard", []),
                ("zrange", [place(), place()]), ("zrange", [place(), place(), scores]),
                ("zrange", [place(), place(), Array("rev".utf8)]),
                ("zrange", ends + [Array("byscore".utf8)]),
                ("zrevrange", [place(), place(), scores]), ("zcount", ends),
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
        let (command, words) = choices.randomElement(using: &dice)!
        return AtomicCommand([Array(command.utf8)] + words)
    }

    @Test(
        "answer and leave what they do on the elements",
        arguments: [.list, .hash, .set, .sortedSet] as [ContentType])
    func equal(type: ContentType) {
        var dice = SeededGenerator(seed: 11)
        var short = 0
        for _ in 0..<300 {
            var value: StoredValue?
            for _ in 0..<40 {
                let operation = Self.operation(type, &dice)
                // As it comes from the store, and as it is once it was read.
                var text = value.map { StoredValue($0.bytes, $0.contentType, expiry: $0.expiry) }
                var read = text
                read?.parse()
                var tried = text
                short += operation.apply(toLinesOf: &tried, Self.context) == nil ? 0 : 1
                let reply = operation.apply(to: &text, Self.context)
                #expect(reply == operation.apply(to: &read, Self.context), "\(operation)")
                #expect(text?.bytes == read?.bytes, "\(operation)")
                value = text
            }
        }
        #expect(short > 1000)
    }

    @Test("find lines in order by halving")
    func halving() {
        for count in 0..<20 {
            let elements = (0..<count).map { CollectionElement([97], Array(String($0 * 2).utf8)) }
            let text = CollectionText.encode(elements)
            for score in -1...count * 2 {
                let start = CollectionText.firstLine(in: text) {
                    ScoredMember(CollectionText.element($0)).score < Double(score)
                }
                let rest = CollectionText.decode(Array(text[start...]))
                #expect(rest == elements.filter { ScoredMember($0).score >= Double(score) })
            }
        }
    }

    @Test(
        "answer and leave the same when many of them come for a long collection",
        arguments: [.hash, .set, .sortedSet] as [ContentType])
    func edited(type: ContentType) {
        var dice = SeededGenerator(seed: 5)
        let long = AtomicCommand.Context(now: WallTime(milliseconds: 1000), maxValueSize: 1 << 20)
        let elements = (0..<900).map { number in
            CollectionElement(
                Array("element number \(number)".utf8),
                type == .set ? nil : [48 + UInt8(number / 100)])
        }
        var (edited, read) = (StoredValue?.none, StoredValue?.none)
        edited = StoredValue(CollectionText.encode(elements), type)
        read = edited
        edited?.prepare(forCommands: 400)
        read?.parse()
        #expect(edited?.isEdited == true)
        var stillEdited = 0
        for _ in 0..<400 {
            let operation = Self.operation(type, &dice)
            let reply = operation.apply(inBatchTo: &edited, long)
            #expect(reply == operation.apply(to: &read, long), "\(operation)")
            stillEdited += edited?.isEdited == true ? 1 : 0
        }
        #expect(stillEdited > 0)
        #expect(edited?.bytes == read?.bytes)
    }

    @Test("leave fields with a lifetime to those who know the time")
    func lifetimes() {
        let text = CollectionText.encode([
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

    @Test("find and count lines wherever they begin")
    func lines() {
        for count in 0..<40 {
            let elements = (0..<count).map {
                CollectionElement(Array(repeating: 120, count: $0 % 11))
            }
            let text = CollectionText.encode(elements)
            #expect(CollectionText.count(text) == count)
            let end = CollectionText.end(ofFirst: min(3, count), in: text)
            #expect(CollectionText.decode(Array(text[..<end])) == Array(elements.prefix(3)))
            let start = CollectionText.start(ofLast: min(3, count), in: text)
            #expect(CollectionText.decode(Array(text[start...])) == Array(elements.suffix(3)))
        }
    }
}
