import Grepvine
import GrepvineDistCore
import GrepvineHTTP
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("MCP over standard input and output")
struct MCPSessionTests {
    /// Long, because the simulations in this process can occupy the concurrency pool for minutes.
    private static let timeout = Duration.seconds(900)
    private let output = BufferedOutput(isTerminal: false)

    private var replies: [String] {
        output.written.split(separator: 10).map { String(decoding: $0, as: UTF8.self) }
    }

    private static func call(_ id: Int, _ tool: String, _ arguments: String = "") -> [UInt8] {
        let parameters = #"{"name":"\#(tool)","arguments":{\#(arguments)}}"#
        return Array(
            #"{"jsonrpc":"2.0","id":\#(id),"method":"tools/call","params":\#(parameters)}"#.utf8)
    }

    @Test("the tools reach a node through the client")
    func tools() async throws {
        let node = try SingleNodeFixture()
        try await withGrepvineClient(node.clientConfiguration) { client in
            let session = MCPStdioSession(MCPServer(allowsWrites: true), client, output: output)
            for (tool, arguments, expected) in [
                ("write", #""key":"a/k","content":"one two""#, "Wrote a/k"),
                ("edit", #""key":"a/k","old_text":"two","new_text":"2""#, "Replaced 1"),
                ("grep", #""pattern":"\\d""#, "1:one 2"), ("list", #""delimiter":"/""#, "a/"),
                ("delete", #""prefix":"a/""#, "Deleted 1"), ("read", #""key":"a/k""#, "not-found"),
            ] {
                session.receive(Self.call(1, tool, arguments))
                #expect(await session.finish(within: Self.timeout))
                #expect(replies.last?.contains(expected) == true, "\(replies)")
            }
        }
        withExtendedLifetime(node) {}
    }

    @Test("a client may reuse the ID of a call as soon as it has the reply")
    func reusedID() async throws {
        let client = GrepvineClient(
            GrepvineClientConfiguration(seeds: [GrepvineAddress(host: "127.0.0.1", port: 1)]))
        let session = MCPStdioSession(MCPServer(allowsWrites: false), client, output: output)
        for _ in 0..<100 {
            let count = output.written.count
            session.receive(Self.call(1, "write"))
            // The wait is bounded by a count, because other tests can occupy the pool for minutes.
            var yields = 0
            while output.written.count == count, yields < 20_000_000 {
                yields += 1
                await Task.yield()
            }
            try #require(output.written.count > count)
        }
        #expect(replies.count { $0.contains("not-enabled") } == 100)
    }

    @Test("waiting calls are bounded, delay no other message, and end without a reply if cancelled")
    func cancellation() async {
        // The calls of a client that is never started wait until their timeout.
        let client = GrepvineClient(
            GrepvineClientConfiguration(seeds: [GrepvineAddress(host: "127.0.0.1", port: 1)]))
        let session = MCPStdioSession(MCPServer(allowsWrites: false), client, output: output)
        for id in [0] + Array(0...MCPStdioSession.maxCalls) {
            session.receive(Self.call(id, "list"))
        }
        #expect(replies.count == 2 && replies[0].contains("-32600"))
        #expect(replies.last?.contains("overloaded") == true)
        for id in 0..<MCPStdioSession.maxCalls {
            let note = #""method":"notifications/cancelled","params":{"requestId":\#(id)}"#
            session.receive(Array(#"{"jsonrpc":"2.0",\#(note)}"#.utf8))
        }
        #expect(await session.finish(within: Self.timeout))
        session.receive(Self.call(0, "list"))
        #expect(await !session.finish(within: .zero) && replies.count == 2)
    }
}
