import GrepvineDistCore
import Testing

@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Every command with words that other commands know: each is answered, whatever it makes of them.
@Suite("Commands with any words")
struct CommandFuzzTests {
    private static let words =
        """
        a b c 0 1 2 -1 3 x 1-1 > $ * + - ( [a # EX PX NX XX GT CH INCR GET SET u8 i64 MATCH \
        COUNT LIMIT BY STORE STREAMS GROUP g BLOCK MAXLEN ~ MKSTREAM CREATE FIELDS WEIGHTS \
        AGGREGATE MAX WITHSCORES LEFT RIGHT BEFORE REV BYSCORE BYLEX OVERFLOW FAIL AND NOT \
        USAGE ENCODING HELP KILL ID TYPE 1e308 -1e308 5e-324 inf -inf nan 9223372036854775807 \
        -9223372036854775808 -9223372036854775807 4611686018427387904 4294967296 \
        18446744073709551615-18446744073709551615 18446744073709551615-* 0-0 #9223372036854775807
        """.split(separator: " ").map(String.init)

    @Test("are answered or refused, in any database", arguments: 1...4 as ClosedRange<UInt64>)
    func anyWords(seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        let test = TestNode()
        var face = TestFace(test, id: 10)
        let known = RESPCommandSpec.table.filter { !["quit", "reset", "select"].contains($0.name) }
        var answered = 0
        for round in 0..<4_000 {
            if !face.session.isIdle || face.session.isClosing || round % 100 == 0 {
                face = TestFace(test, id: UInt64(10 + round))
                _ = face.call("SELECT", round % 200 == 0 ? "0" : "3")
            }
            let spec = known.randomElement(using: &dice)!
            let least = abs(spec.arity) - 1
            let most = spec.arity > 0 ? least : least + 6
            let count = Int.random(in: least...most, using: &dice)
            let words = (0..<count).map { _ in Self.words.randomElement(using: &dice)! }
            if !face.complete(upTo: 3, [spec.name] + words).isEmpty { answered += 1 }
        }
        #expect(answered > 3_000)
    }
}

extension TestFace {
    /// The reply to a command that may wait for others for ever.
    fileprivate func complete(upTo looks: Int, _ words: [String]) -> String {
        var reply = send(Self.command(words))
        for _ in 0..<looks where unread > 0 || !session.isIdle { reply += proceed() }
        return reply
    }
}
