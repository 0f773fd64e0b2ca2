import GrepvineDistCore
import GrepvineJSON
import GrepvineReports
import GrepvineTransport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Command output")
struct OutputFormatTests {
    @Test("only a completed job accounts for the counted documents that it did not find")
    func unseenDocuments() {
        let work = GrepJob(GrepQuery("needle"), .delete, expectedCount: 450)
        var part = JobPart(range: 0..<1)
        part.counts = JobCounts(applied: 161, skipped: 2)
        let progress = [Job.State.completed, .running].map { state in
            let now = GrepvineTime(milliseconds: 1)
            return Job(
                id: "j", .grep(work), owner: JobOwner(name: "ann", generation: 1), createdAt: now,
                updatedAt: now, state: state, parts: [part], errors: []
            ).progress
        }
        let counts = "161 of 450 documents deleted, 2 changed meanwhile, "
        let expected = ["287 gone or no longer matching", "0 of 1 part done"]
        #expect(progress == expected.map { counts + $0 })
    }

    private let member = {
        var member = MemberStatus(
            id: NodeID(high: 0xab << 56, low: 1), name: "n\"1",
            address: GrepvineAddress(host: "::1", port: 1), respPort: 0, httpPort: 3, zone: "",
            liveness: .suspect, incarnation: 2, bootEpoch: 4, ownedPartitions: 5,
            recoveringPartitions: 6)
        member.accusers = 3
        member.roundTripTime = .microseconds(1056)
        member.clockOffset = .milliseconds(-3_600_040)
        member.protocolVersions = 1...2
        return member
    }()

    @Test("the member table shows a dash for a disabled port or a missing zone")
    func members() {
        let lines = MemberFormatter.table([member], .wide).split(separator: "\n").map {
            $0.split(separator: " ").map(String.init)
        }
        #expect(
            lines[0] == [
                "name", "state", "address", "resp", "http", "zone", "id", "partitions",
                "recovering",
                "incarnation", "suspected", "by", "rtt", "clock",
            ])
        #expect(
            lines[1] == [
                "n\"1", "suspect", "[::1]:1", "-", "3", "-", "ab000000", "5", "6", "2", "3",
                "1.05ms",
                "-3600.0s",
            ])
        #expect(
            MemberFormatter.table([member], color: true).split(separator: "\n")[1].hasPrefix(
                "\u{1b}[33mn\"1"))
        #expect(
            JSONWriter.line(encoding: [member])
                == #"[{"name":"n\"1","id":"ab000000000000000000000000000001","state":"suspect","#
                + #""address":"[::1]:1","resp_port":0,"http_port":3,"zone":"","incarnation":2,"#
                + #""boot_epoch":4,"partitions":5,"recovering":6,"suspected_by":3,"#
                + #""round_trip_micros":1056,"call_micros":null,"avoided":false,"#
                + #""clock_offset_millis":-3600040,"protocols":[1,2]}]"# + "\n")
    }

    @Test("a key's placement shows its slot, partition, route and owners")
    func explanation() {
        let key = GrepvineKey("k")
        let explanation = KeyPlacement(
            key: key, slot: Slot(of: key), partition: Partition(of: key), epoch: 7,
            owners: [member], route: "asks n1")
        let text = KeyPlacementFormatter.text(explanation)
        #expect(text.contains("slot       \(Slot(of: key).number)\n"))
        #expect(text.contains("route      asks n1\n"))
        #expect(text.contains("n\"1   suspect"))
        #expect(
            JSONWriter.line(encoding: explanation).hasPrefix(
                #"{"key":{"text":"k"},"slot":\#(Slot(of: key).number),"#))
    }

    @Test("JSON shows a binary value as base64 and a missing expiry as null")
    func entry() {
        let entry = StoredEntry(
            value: [0xff], contentType: .bytes, version: .zero, expiry: nil, mayBeStale: true)
        #expect(
            String(decoding: EntryFormatter.json(entry, of: "k"), as: UTF8.self)
                == #"{"key":{"text":"k"},"value":{"bytes":"/w=="},"type":"bytes","#
                + #""version":"\#(GrepvineVersion.zero)","expiry":null,"may_be_stale":true}"# + "\n"
        )
        #expect(EntryFormatter.seconds(.milliseconds(61_005)) == "61.005")
    }

    @Test(
        "get --json names a collection's type, as keys --json does",
        arguments: [(GrepvineContentType.hash, "hash"), (.list, "list"), (.set, "set")])
    func collectionEntry(type: GrepvineContentType, name: String) {
        let entry = StoredEntry(
            value: [], contentType: type, version: .zero, expiry: nil, mayBeStale: false)
        let json = String(decoding: EntryFormatter.json(entry, of: "k"), as: UTF8.self)
        #expect(json.contains(#""type":"\#(name)""#))
    }

    @Test(
        "base64 matches the RFC 4648 test vectors",
        arguments: [
            ("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="),
            ("fooba", "Zm9vYmE="), ("foobar", "Zm9vYmFy"),
        ])
    func base64(plain: String, coded: String) {
        var bytes: [UInt8] = []
        Base64.append(Array(plain.utf8), to: &bytes)
        #expect(String(decoding: bytes, as: UTF8.self) == coded)
    }

    @Test(
        "smart case (-S) considers literal letters only, not escapes or class names",
        arguments: [
            ("foo", false), ("Foo", true), (#"foo\S"#, false), (#"\bfoo\B\W"#, false),
            (#"\p{Lu}x"#, false), (#"\pLx"#, false), (#"\p{Lu}X"#, true), (#"\x4ax"#, false),
            (#"\x{4A}x"#, false), (#"\\S"#, true), ("(?P<Name>x)", false), ("(?P<n>X)", true),
            ("é", false), ("É", true),
        ])
    func smartCase(pattern: String, hasCapital: Bool) {
        #expect(SmartCase.hasUppercase(pattern, false) == hasCapital)
    }

    @Test("--at-least takes KEY=VERSION (G4)")
    func atLeastFlag() async throws {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 7), origin: 1)
        func query(_ texts: [String]) throws -> GrepQuery {
            let argv = ["needle"] + texts.map { "--at-least=\($0)" }
            let (values, arguments) = try ToolRun.values("grep", argv)
            return try GrepCommandOptions(values, arguments: arguments, console: ToolRun.console())
                .query
        }
        #expect(
            try query(["k=\(version)", "a=b=\(version)"]).atLeast
                == [.init("k", version), .init("a=b", version)])
        for text in ["k", "k=", "=\(version)", "k=\(version)0", "k \(version)"] {
            let run = await ToolRun(["grep", "needle", "--at-least", text])
            #expect(run.code == .failure)
            #expect(
                run.errors.contains("--at-least: invalid value `\(text)`; expected KEY=VERSION"))
        }
    }

    @Test("an incomplete grep result is reported and has its own exit code")
    func grepOutcome() {
        var summary = GrepSummary()
        var query = GrepQuery("x")
        query.limit = 5
        #expect(GrepOutcome(summary, hasMatches: true, query: nil).code == .success)
        #expect(GrepOutcome(summary, hasMatches: false, query: nil).code == .negative)
        summary.limitReached = true
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query)
                == GrepOutcome(.success, ["stopped at --limit 5: more results are available"]))
        summary.cursor = "AbC-_"
        let next = "stopped at --limit 5: more results are available; continue with --cursor AbC-_"
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query)
                == GrepOutcome(.success, [next]))
        summary.missing = [7, 3, 4, 5].map { Partition(number: $0) }
        summary.reasons = [.deadline, .unreachable]
        #expect(
            GrepOutcome(summary, hasMatches: true, query: nil)
                == GrepOutcome(
                    .partial,
                    [
                        "incomplete: 4 partitions not fully searched: a replica that is needed is"
                            + " down or recovering; timed out (--timeout): 3-5, 7; continue with"
                            + " --cursor AbC-_"
                    ]))
        #expect(GrepOutcome.ranges((1...9).map { 2 * $0 }).hasSuffix(" 14, 16 and others"))
        summary = GrepSummary()
        summary.limitReached = true
        query.limit = nil
        query.maxReplyBytes = 2048
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query).messages
                == ["stopped at --max-reply-bytes 2k: more results are available"])
        query.limit = 5
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query).messages
                == ["stopped at --limit 5 or --max-reply-bytes 2k: more results are available"])
        summary = GrepSummary()
        summary.missing = [Partition(number: 9)]
        summary.reasons = [.stale]
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query)
                == GrepOutcome(
                    .partial,
                    [
                        "incomplete: 1 partition not fully searched: the live replicas may"
                            + " have missed writes, or lack the version given by --at-least: 9"
                    ]))
        summary.reasons = [.bytes, .overloaded]
        #expect(
            GrepOutcome(summary, hasMatches: true, query: query)
                == GrepOutcome(
                    .partial,
                    [
                        "incomplete: 1 partition not fully searched: a node reached its scan"
                            + " limit (--max-bytes), or one document's hits exceed the reply size"
                            + " limit; the replicas are running too many searches, or lack memory: 9"
                    ]))
    }

    @Test("exit codes distinguish an unreachable cluster from a failed request")
    func failures() {
        #expect(CommandError(GrepvineError.notApplied(.disconnected, "x")).code == .unreachable)
        #expect(
            CommandError(GrepvineError.notApplied(.unavailable, "1 of 3 owners")).code == .failure)
        #expect(
            CommandError(GrepvineError(.timedOut, "x", isDefinite: false)).message
                == "timed-out: x; the write may have been applied")
    }

    @Test(
        "colour follows the flag, then NO_COLOR, CLICOLOR_FORCE and TERM",
        arguments: [
            ("always", [:], false, true), ("never", ["CLICOLOR_FORCE": "1"], true, false),
            ("auto", ["TERM": "xterm"], true, true), ("auto", ["TERM": "xterm"], false, false),
            ("auto", ["TERM": "dumb"], true, false), ("auto", [:], true, false),
            ("auto", ["CLICOLOR_FORCE": "1"], false, true),
            ("auto", ["CLICOLOR_FORCE": "0", "TERM": "xterm"], false, false),
            ("auto", ["NO_COLOR": "1", "TERM": "xterm"], true, false),
            ("auto", ["NO_COLOR": "", "TERM": "xterm"], true, true),
        ] as [(String, [String: String], Bool, Bool)])
    func color(choice: String, variables: [String: String], isTerminal: Bool, expected: Bool) {
        let console = ToolRun.console(isTerminal: isTerminal, variables: variables)
        #expect(ColorChoice(rawValue: choice).map { console.usesColor($0) } == expected)
    }
}
