import Testing

@testable import NodeTestSupport

@Suite("Stream edge cases")
struct StreamEdgeTests {
    private static let setup = [
        "XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >",
    ]

    /// Runs commands on a stream whose only entry is pending, and returns the last reply.
    private func reply(to lines: [String]) -> String {
        let client = TestRedisClient(TestNode())
        let replies = (Self.setup + lines).map {
            client.complete($0.split(separator: " ").map(String.init))
        }
        return replies.last ?? ""
    }

    @Test(
        "extreme times and counts set by a client do not overflow in later commands",
        arguments: [
            "XSETID s 1-1 ENTRIESADDED", "XCLAIM s g c 0 1-1 IDLE", "XCLAIM s g c 0 1-1 TIME",
            "XCLAIM s g c 0 1-1 RETRYCOUNT",
        ], [Int64.max, -Int64.max])
    func extremes(command: String, number: Int64) {
        let uses = [
            "XPENDING s g - + 1", "XAUTOCLAIM s g c 0 0", "XREADGROUP GROUP g c STREAMS s 0",
            "XADD s 2-1 f v", "XINFO STREAM s FULL", "XADD s MAXLEN 1 3-1 f v", "XLEN s",
        ]
        #expect(reply(to: ["\(command) \(number)"] + uses) == ":1\r\n")
    }

    @Test(
        "delivery counts, consumers and entry IDs behave as in Valkey",
        arguments: [
            (["XREADGROUP GROUP g c STREAMS s 0", "XPENDING s g - + 1"], ":0\r\n:2\r\n"),
            (["XREADGROUP GROUP g fresh STREAMS s 0", "XINFO CONSUMERS s g"], "fresh"),
            (["XDEL s 1-1", "XREADGROUP GROUP g c STREAMS s 0"], "1-1\r\n*-1\r\n"),
            (["XADD s 5-1 f v", "XDEL s 5-1", "XSETID s 2-1"], "max_deleted_entry_id"),
            (["XSETID s 2-1 MAXDELETEDID 9-1"], "max_deleted_entry_id"),
            (["XGROUP CREATE e g $ MKSTREAM", "XGROUP DESTROY e g", "TYPE e"], "+stream"),
            (["XGROUP CREATE e g $ 12345678", "TYPE e"], "+none"),
            (["XGROUP CREATE e g $ ENTRIESREAD 12345678"], "requires the key to exist"),
            (["XGROUP CREATE e g $ ENTRIESREAD 3 mkstream"], "+OK"),
            (["XGROUP CREATE s other $ NONSENSE"], "-ERR"),
            (["XADD s MAXLEN 5 NOMKSTREAM 2-1 f v"], "2-1"),
            (["XADD e MAXLEN 5 NOMKSTREAM 2-1 f v"], "$-1"),
        ])
    func likeValkey(lines: [String], part: String) {
        #expect(reply(to: lines).contains(part))
    }
}
