import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The GREP command", .long)
struct RESPGrepTests {
    static func client() -> TestRedisClient {
        let client = TestRedisClient(TestNode())
        _ = client.call("SET", "a/1", "one needle\ntwo\nthree Needle\n")
        _ = client.call("SET", "a/2", "nothing\n")
        _ = client.call("SET", "b/1", "two\nfour\nneedle")
        return client
    }

    private static func line(_ key: String, _ number: Int, _ text: String) -> String {
        "*3\r\n$\(key.utf8.count)\r\n\(key)\r\n:\(number)\r\n$\(text.utf8.count)\r\n\(text)\r\n"
    }

    private static func fields(_ documents: Int, _ lines: Int, null: String = "$-1") -> String {
        "$8\r\ncomplete\r\n:1\r\n$7\r\nmissing\r\n*0\r\n$15\r\ndeadline_passed\r\n:0\r\n"
            + "$13\r\nlimit_reached\r\n:0\r\n$6\r\ncursor\r\n\(null)\r\n"
            + "$9\r\ndocuments\r\n:\(documents)\r\n"
            + "$5\r\nlines\r\n:\(lines)\r\n$10\r\nelapsed_ms\r\n:0\r\n"
            + "$7\r\nreasons\r\n*0\r\n$17\r\nunreadable_values\r\n:0\r\n$9\r\nencodings\r\n*0\r\n"
    }

    @Test("GREP returns key, line number and text per hit, then a summary, in RESP2 and RESP3")
    func shapes() {
        let client = Self.client()
        let hits =
            "*2\r\n" + Self.line("a/1", 1, "one needle") + Self.line("b/1", 3, "needle")
        #expect(client.call("GREP", "needle") == "*2\r\n\(hits)*22\r\n" + Self.fields(2, 2))
        _ = client.call("HELLO", "3")
        let three = Self.fields(2, 2, null: "_").replacing(":1", with: "#t", maxReplacements: 1)
            .replacing("_passed\r\n:0", with: "_passed\r\n#f")
            .replacing("_reached\r\n:0", with: "_reached\r\n#f")
        #expect(client.call("grep", "needle") == "*2\r\n\(hits)%11\r\n" + three)
    }

    @Test(
        "GREP searches only the selected database and names keys as GET takes them",
        arguments: [[], ["PREFIX", "a/"], ["GLOB", "a*"]], ["0", "1", "12"])
    func databases(options: [String], database: String) {
        let client = TestRedisClient(TestNode())
        for number in ["0", "1", "12"] {
            _ = client.call("SELECT", number)
            _ = client.complete(["SET", "a/1", "needle \(number)"])
        }
        _ = client.call("SELECT", database)
        let hits = "*2\r\n*1\r\n" + Self.line("a/1", 1, "needle \(database)")
        #expect(client.complete(["GREP", "needle"] + options).hasPrefix(hits))
    }

    @Test(
        "options choose what is searched and what is shown",
        arguments: [
            ("GREP needle IGNORECASE COUNT", "*2\r\n$3\r\na/1\r\n:2\r\n*2\r\n$3\r\nb/1\r\n:1\r\n"),
            ("GREP needle files", "$3\r\na/1\r\n$3\r\nb/1\r\n"),
            ("GREP needle FILES PREFIX b/", "$3\r\nb/1\r\n"),
            ("GREP needle FILES GLOB */2 GLOB a/*", "$3\r\na/1\r\n"),
            ("GREP needle FILES TYPE json", ""), ("GREP n.*e FIXED FILES", ""),
            ("GREP need WORD FILES", ""),
            (
                "GREP e INVERT",
                line("a/1", 2, "two") + line("a/2", 1, "nothing") + line("b/1", 1, "two")
                    + line("b/1", 2, "four")
            ),
            ("GREP e IGNORECASE MAX 1 COUNT PREFIX a/1", "*2\r\n$3\r\na/1\r\n:1\r\n"),
        ])
    func options(_ command: String, _ hits: String) throws {
        let arguments = command.split(separator: " ").map(String.init)
        let reply = Self.client().send(TestRedisClient.command(arguments))
        let body = try #require(reply.firstRange(of: "$8\r\ncomplete"))
        let head = reply[..<body.lowerBound]
        #expect(head.hasPrefix("*2\r\n*"), "\(reply)")
        // Skip the array headers of the reply and of the hits.
        let items = head.dropFirst(3).drop { $0 != "\r\n" }.dropFirst()
        #expect(items == hits + "*22\r\n", "\(reply)")
    }

    @Test("multiple JSON path filters must all match, over RESP and HTTP")
    func jsonPaths() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        for number in 1...4 {
            let isEven = number.isMultiple(of: 2)
            _ = client.call("SET", "k\(number)", "{\"n\":\(number),\"even\":\(isEven)}")
        }
        let paths = ["$.n>1", "$.even==true", "$.n<4"]
        let reply = try client.value(
            "GREP n FILES" + paths.map { " JSONPATH \($0)" }.joined())
        #expect(reply.elements?.first?.elements?.compactMap(\.text) == ["k2"])
        let query = "$.n%3E1&jsonpath=$.even==true&jsonpath=$.n%3C4"
        let get = TestHTTPClient(test).get("/v1/grep?pattern=n&files&jsonpath=\(query)")
        #expect(get.lines.first == #"{"type":"document","key":"k2"}"# && get.lines.count == 2)
        let array = paths.map { "\"\($0)\"" }.joined(separator: ",")
        let post = TestHTTPClient(test).post(
            "/v1/grep", "{\"pattern\":\"n\",\"files\":true,\"jsonpath\":[\(array)]}")
        #expect(post.lines == get.lines)
    }

    @Test("context lines are marked as context")
    func context() throws {
        let reply = try Self.client().value("GREP four CONTEXT 1")
        let lines = try #require(reply.elements?.first?.elements)
        let texts = lines.map { $0.elements?.compactMap(\.text).joined(separator: " ") }
        #expect(texts == ["b/1 two context", "b/1 four match", "b/1 needle context"])
    }

    @Test("LIMIT ends the page, sets limit_reached and returns a cursor (G1)")
    func limit() throws {
        let client = Self.client()
        var cursor = ""
        for key in ["a/1", "b/1"] {
            let next = cursor.isEmpty ? "" : " CURSOR \(cursor)"
            let reply = try client.value("GREP needle LIMIT 1\(next)")
            let lines = try #require(reply.elements?.first?.elements)
            #expect(lines.compactMap { $0.elements?.first?.text } == [key])
            let fields = try #require(reply.elements?.last?.elements)
            #expect(fields[6].text == "limit_reached" && fields[8].text == "cursor")
            #expect(fields[7] == .integer(key == "a/1" ? 1 : 0))
            cursor = fields[9].text ?? ""
            #expect(cursor.isEmpty == (key == "b/1"))
        }
    }

    @Test(
        "invalid arguments get a specific error",
        arguments: [
            ("GREP a(", "unclosed group"), ("GREP a LIMIT", "limit requires a value"),
            ("GREP a LIMIT x", "limit must be an integer"),
            ("GREP a LIMIT 0", "limit is 0, it must be between 1 and 2147483647"),
            ("GREP a CONTEXT -1", "context is -1, it must be between 0 and 10000"),
            ("GREP a TIMEOUT 600001", "timeout is 600001, it must be between 1 and 600000"),
            ("GREP a COUNT FILES", "count and files are mutually exclusive"),
            ("GREP a CONTEXT 1 AFTER 1", "context and after are mutually exclusive"),
            ("GREP a WORD WORD", "word is specified more than once"),
            ("GREP a NEAR b", "unknown option 'near'"),
            ("GREP a TYPE xml", "type is 'xml', it must be bytes, text or json"),
            ("GREP a DB 1", "use SELECT"), ("GREP a CURSOR b", "cursor is corrupt"),
            ("GREP a CURSOR", "cursor requires a value"),
            ("GREP a JSONPATH x", "expected a path such as $.status"),
            ("GREP a JSONPATH $.a=='x JSONPATH $.b'", "expected =="),
            ("GREP a CONSISTENCY all", "consistency is 'all', it must be one or quorum"),
            ("GREP a ATLEAST k", "atleast requires a key and a version"),
            ("GREP a ATLEAST k 7", "atleast must be a key and a version as returned by Grepvine"),
        ])
    func invalidArguments(_ command: String, _ reason: String) throws {
        guard case .error(let text) = try Self.client().value(command) else {
            Issue.record("\(command) did not fail")
            return
        }
        #expect(text.hasPrefix("ERR ") && text.contains(reason), "\(text)")
    }

    @Test("a pattern that is not UTF-8 is rejected")
    func binaryPattern() {
        let command = Array("*2\r\n$4\r\nGREP\r\n$1\r\n".utf8) + [0xff] + Array("\r\n".utf8)
        #expect(Self.client().send(command) == "-ERR pattern is not valid UTF-8\r\n")
    }

    @Test("pipelined replies keep their order when the input is split at any byte")
    func pipeline() {
        let commands = ["PING", "GREP needle", "GET a/2", "GREP [", "GREP e COUNT", "PING"]
        let bytes = commands.flatMap {
            TestRedisClient.command($0.split(separator: " ").map(String.init))
        }
        let unsplit = Self.replies(to: [bytes[...]])
        #expect(unsplit.hasPrefix("+PONG\r\n*2\r\n*2\r\n"))
        #expect(unsplit.contains("*22\r\n"))
        #expect(unsplit.hasSuffix("+PONG\r\n"))
        for split in bytes.indices {
            #expect(Self.replies(to: [bytes[..<split], bytes[split...]]) == unsplit)
        }
    }

    /// Sends the parts of a pipeline to a new client, and returns all replies.
    private static func replies(to parts: [ArraySlice<UInt8>]) -> String {
        let client = Self.client()
        var replies = parts.map { client.send($0) }.joined()
        while client.unread > 0 || !client.session.isIdle { replies += client.proceed() }
        return replies
    }

    @Test("GREP waits for the commands before it in a pipeline, and those after it wait for GREP")
    func pipelineOrder() {
        let commands = ["RPUSH c pin", "GREP pin FILES", "DEL c"].map {
            TestRedisClient.command($0.split(separator: " ").map(String.init))
        }
        let client = Self.client()
        let replies = client.send(commands[1] + commands[2])
        #expect(replies.hasPrefix("*2\r\n*0\r\n") && client.unread == commands[2].count)
        let all = Self.replies(to: [Array(commands.joined())[...]])
        #expect(all.hasPrefix(":1\r\n*2\r\n*1\r\n$1\r\nc\r\n") && all.hasSuffix(":1\r\n"))
    }

    @Test("GREP in a MULTI block searches after the block has committed")
    func inTransaction() {
        let client = Self.client()
        for command in [["MULTI"], ["GREP", "pin", "FILES"], ["SET", "c", "pin"]] {
            _ = client.complete(command)
        }
        let reply = client.complete(["EXEC"])
        #expect(reply.hasPrefix("*2\r\n*2\r\n*1\r\n$1\r\nc\r\n") && reply.hasSuffix("+OK\r\n"))
    }

    @Test("an oversized reply is truncated between documents and its search cancelled (W6)")
    func tooLarge() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        let line = "needle" + String(repeating: "x", count: 1000) + "\n"
        let value = String(repeating: line, count: 1000)
        for key in 0..<24 { #expect(client.call("SET", "k\(key + 10)", value) == "+OK\r\n") }
        let reply = try client.value("GREP needle")
        let lines = try #require(reply.elements?.first?.elements)
        let fields = try #require(reply.elements?.last?.elements)
        #expect(lines.count.isMultiple(of: 1000) && (10_000..<20_000).contains(lines.count))
        #expect(fields[7] == .integer(1))
        #expect(fields[11] == .integer(Int64(lines.count / 1000)))
        // The next page holds all remaining hits.
        let cursor = try #require(fields[9].text)
        let rest = try client.value("GREP needle CURSOR \(cursor)").elements?.first?.elements
        #expect(lines.count + (rest?.count ?? 0) == 24_000)
        let keys = (lines + (rest ?? [])).compactMap { $0.elements?.first?.text }
        #expect(keys == keys.sorted())
        #expect(test.cancelledSearches == 1)
        // The reply buffer is available again for the next command.
        #expect(try client.value("GREP needle").elements?.first?.elements?.count == lines.count)
        #expect(try client.value("GREP needle COUNT").elements?.first?.elements?.count == 24)
    }

    @Test("a document whose hits exceed one reply spans several pages (W6)")
    func longDocument() throws {
        let test = TestNode()
        let client = TestRedisClient(test)
        let value = String(repeating: "x\n", count: 300_000)
        for (key, text) in [("a", "x"), ("big", value), ("c", "x")] {
            #expect(client.call("SET", key, text) == "+OK\r\n")
        }
        var found = [String]()
        var cursor = ""
        var pages = 0
        repeat {
            let command = "GREP x" + (cursor.isEmpty ? "" : " CURSOR \(cursor)")
            let reply = try client.value(command)
            for line in try #require(reply.elements?.first?.elements) {
                let parts = try #require(line.elements)
                guard case .integer(let number) = parts[1] else { continue }
                found.append("\(parts[0].text ?? ""):\(number)")
            }
            cursor = reply.elements?.last?.elements?[9].text ?? ""
            pages += 1
        } while !cursor.isEmpty && pages < 10
        #expect(found == ["a:1"] + (1...300_000).map { "big:\($0)" } + ["c:1"])
        #expect(pages == 3)
    }
}
