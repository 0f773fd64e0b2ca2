import Grepvine
import GrepvineDistCore
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Filters, times and counts on the command line")
struct GrepRecordTests {
    private static func run(_ line: String) async -> ToolRun {
        await ToolRun(line.split(separator: " ").map { String($0) })
    }

    private static let answers: [(flags: String, output: String)] = [
        ("-l Error --not disk", "a:2\n"), ("-l --and disk --and Error", "b:1\n"),
        ("-l -F -e Error -e ok --and a.c", "b:1\n"), ("-l -SF error --not DISK", "a:2\nb:1\n"),
        ("-l -S Error --and error", "a:2\nb:1\n"), ("-l Error --sort modified", "b:1\na:2\n"),
        ("-l . --sortr modified --limit 1", "a:3\n"), ("--total", "4\n"), ("--total -l", "3\n"),
        ("--total -o r", "6\n"), ("--total --older-than 2001-01-01", "0\n"),
        ("--total --newer-than 2001-01-01T00:00:00Z --json-path $.s", "2\n"),
        ("--count-by $.s", "2 x\\ny\n"), ("--count-by prefix -l --limit 1", "2 a:\n"),
        ("-l -e Error --and -e disk", "b:1\n"), ("-l -e Error --and --not -e disk", "a:2\n"),
        ("-l --not -e Error", "a:3\n"), ("-lw --and ok --not o", "a:3\n"), ("-w --total", "4\n"),
    ]

    @Test("flags select, order, count and describe records")
    func records() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "b:1", #"{"s":"x\ny","m":"Error disk a.c"}"#, "--ttl", "1h")
        _ = await node.run("set", "a:2", #"{"s":"x\ny","m":"Error abc"}"#)
        _ = await node.run("set", "a:3", "ok\nok\n", "--type", "text")
        for (flags, output) in Self.answers {
            let run = await Self.run("grep \(flags) --server \(node.server.address)")
            #expect(run.output == output, "\(flags): \(run.errors)")
            #expect(run.code == (output == "0\n" ? .negative : .success), "\(flags)")
        }
        let grouped = await node.run("grep", "--count-by", "$.s")
        #expect(grouped.errors.contains("not counted: 1 record without"))
        let total = await node.run("grep", "--total", "--json")
        #expect(total.output.hasPrefix(#"{"type":"total","count":4}"#))
        #expect(await node.run("grep", "ok", "--timestamps").output.hasSuffix("Z a:3:ok\n"))
        #expect(await node.run("grep", "ok", "--timestamps", "--json").output.contains(#""time""#))
        let long = await node.run("keys", "--long", "--prefix", "a:3")
        #expect(long.output == "text      6         never     a:3\n")
        #expect(await node.run("keys", "--json").output.contains(#""ttl_ms":3"#))
    }

    @Test("fields and a time field apply to strings, hashes and elements")
    func fields() async throws {
        let node = try SingleNodeFixture()
        try await withGrepvineClient(node.clientConfiguration) { client in
            try await client.strings.set("a", #"{"t":30,"m":"x","u":{"id":1}}"#)
            _ = try await client.execute(["HSET", "b", "t", "20", "m", "x"])
            _ = try await client.execute(["HSET", "d", "v", [0xff, 0x7f] as [UInt8]])
            _ = try await client.execute(["RPUSH", "c", #"{"m":"x"}"#, "x", #"{"m":"y"}"#])
        }
        let answers: [(flags: String, output: String, warning: String)] = [
            (
                "x --fields m,u.id", #"{"m":"x","u.id":1} {"m":"x"} {"m":"x"} "#,
                "not tested: 1 value"
            ),
            (
                "--fields t --time-field t --sort time -H", #"b:{"t":"20"} a:{"t":30} "#,
                "left out: "
            ),
            (
                "x -l --time-field t --sortr time --timestamps --limit 1",
                "1970-01-01T00:00:30.000Z a ", "left out: "
            ),
            ("x -l --time-field t --older-than 1970-01-01T00:00:30Z", "b ", "left out: "),
            ("x -l --time-field t --newer-than 20260102T00Z", "", "may be misread: 2 keys"),
            ("--fields v --prefix d", #"{"v":"\#u{fffd}\u007f"} "#, ""),
            ("x --fields m -c", "", "fields cannot be combined"),
            ("x --time-field t --sort modified", "", "instead of 'modified'"),
            ("x --time-field $..t", "", "must select one member"),
            ("x --time-field t --delete --yes", "", "--time-field cannot be used"),
        ]
        for (flags, output, warning) in answers {
            let run = await Self.run("grep \(flags) --server \(node.server.address)")
            #expect(run.output.replacing("\n", with: " ") == output, "\(flags): \(run.errors)")
            #expect(warning.isEmpty || run.errors.contains(warning), "\(flags): \(run.errors)")
        }
        #expect(await node.run("grep", "x", "--fields", "m", "--explain").code == .success)
        _ = await node.run("set", "e", "plain")
        #expect(await node.run("grep", "plain", "--fields", "m", "-q").code == .negative)
    }

    @Test("on a terminal, a record of one line takes one line")
    func terminal() async throws {
        let node = try SingleNodeFixture()
        for (key, value) in [("a", "x1"), ("b", "x2"), ("c", "y\nx3\n"), ("d", "x4")] {
            _ = await node.run("set", RawArgument(key), RawArgument(value))
        }
        let console = ToolRun.console(isTerminal: true)
        let arguments = ["grep", "x", "--color", "never", "--server", "\(node.server.address)"]
        _ = await CommandLineTool.run(arguments.map { RawArgument($0) }, on: console)
        #expect(console.output.written == Array("a:x1\nb:x2\n\nc\n2:x3\n\nd:x4\n".utf8))
    }

    @Test(
        "a flag that cannot take effect is refused by name",
        arguments: [
            "--total --follow", "--total --stats", "--total --delete", "--total --limit 1",
            "--sort modified --follow", "--sortr modified --sort path", "--timestamps --total",
            "--count-by status", "--older-than 25:00", "--newer-than 2026-02-30", "--and -e",
        ])
    func refusals(_ flags: String) async {
        let run = await Self.run("grep x \(flags)")
        #expect(run.code == .failure)
        #expect(run.errors.contains(flags.prefix { $0 != " " }), "\(run.errors)")
    }

    @Test("a local time without a date is today's, and a date without a time is midnight")
    func localTimes() throws {
        let day = try #require(
            GrepvineTime(local: "2026-12-29", now: GrepvineTime(milliseconds: 0)))
        let nine = day + Duration.seconds(9 * 3600)
        for text in ["09:00", "2026-12-29 09:00", "2026-12-29T09:00:00"] {
            #expect(GrepvineTime(local: text, now: day) == nine)
        }
    }

    @Test("too many groups give one message and the exit code of an incomplete result")
    func tooManyGroups() {
        var summary = GrepSummary()
        summary.reasons = [.groups]
        let outcome = GrepOutcome(summary, hasMatches: true, query: nil)
        #expect(outcome.code == .partial)
        #expect(outcome.messages.count == 1)
    }
}
