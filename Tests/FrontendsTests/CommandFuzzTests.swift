import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Sends every command with random arguments drawn from common keywords and boundary values.
@Suite("Commands with random arguments", .long)
struct CommandFuzzTests {
    private static let arguments =
        """
        a b c 0 1 2 -1 3 x 1-1 > $ * + - ( [a # EX PX NX XX GT CH INCR GET SET u8 i64 MATCH \
        COUNT LIMIT BY STORE STREAMS GROUP g BLOCK MAXLEN ~ MKSTREAM CREATE FIELDS WEIGHTS \
        AGGREGATE MAX WITHSCORES LEFT RIGHT BEFORE REV BYSCORE BYLEX OVERFLOW FAIL AND NOT \
        USAGE ENCODING HELP KILL ID TYPE 1e308 -1e308 5e-324 inf -inf nan 9223372036854775807 \
        -9223372036854775808 -9223372036854775807 4611686018427387904 4294967296 \
        18446744073709551615-18446744073709551615 18446744073709551615-* 0-0 #9223372036854775807
        """.split(separator: " ").map(String.init)

    @Test(
        "commands reply without crashing in any database", arguments: 1...4 as ClosedRange<UInt64>)
    func randomArguments(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        let test = TestNode()
        var client = TestRedisClient(test, id: 10)
        let known = RESPCommandSpec.table.filter { !["quit", "reset", "select"].contains($0.name) }
        var replies = 0
        for round in 0..<4_000 {
            if !client.session.isIdle || client.session.isClosing || round % 100 == 0 {
                client = TestRedisClient(test, id: UInt64(10 + round))
                _ = client.call("SELECT", round % 200 == 0 ? "0" : "3")
            }
            let spec = known.randomElement(using: &random)!
            let minCount = abs(spec.arity) - 1
            let maxCount = spec.arity > 0 ? minCount : minCount + 6
            let count = Int.random(in: minCount...maxCount, using: &random)
            let arguments = (0..<count).map { _ in Self.arguments.randomElement(using: &random)! }
            if !client.complete(upTo: 3, [spec.name] + arguments).isEmpty { replies += 1 }
        }
        #expect(replies > 3_000)
    }

    @Test("every template of a command sequence succeeds with ordinary arguments")
    func ordinarySequences() {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = CommandSequence.chunkSize })
        for input in CommandSequence.ordinaryInputs {
            let sequence = CommandSequence(input)
            let output = sequence.run(on: client, .direct)
            let hasError = output.split(whereSeparator: \.isNewline).contains {
                $0.first == "-" && $0.dropFirst().first?.isLetter == true
            }
            #expect(!output.isEmpty && !hasError, "\(sequence.commands): \(output)")
        }
    }

    @Test(
        "a node survives sequences that cross data types with extreme numbers",
        arguments: CommandSequence.Mode.allCases)
    func extremeSequences(mode: CommandSequence.Mode) {
        var random = SeededGenerator(testSeed: 1)
        let test = TestNode { $0.limits.chunkSize = CommandSequence.chunkSize }
        let inputs = CommandSequence.ordinaryInputs
        for round in 0..<4 * inputs.count {
            var bytes = inputs[round % inputs.count]
            bytes += inputs.randomElement(using: &random)!
            for index in bytes.indices where index % CommandSequence.commandSize > 0 {
                if Bool.random(using: &random) {
                    bytes[index] = UInt8.random(in: 0...255, using: &random)
                }
            }
            let client = TestRedisClient(test, id: UInt64(10 + round))
            _ = CommandSequence(bytes).run(on: client, mode)
            test.node.handle(.sessionClosed(client.session.id), at: test.now)
            _ = client.proceed()
        }
        #expect(TestRedisClient(test).call("SET", "c", "1") == "+OK\r\n")
    }
}

extension TestRedisClient {
    /// Sends a command that may block forever and returns its output after a bounded number of
    /// polls.
    fileprivate func complete(upTo polls: Int, _ arguments: [String]) -> String {
        var reply = send(Self.command(arguments))
        for _ in 0..<polls where unread > 0 || !session.isIdle { reply += proceed() }
        return reply
    }
}
