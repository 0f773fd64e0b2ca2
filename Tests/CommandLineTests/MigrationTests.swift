import Grepvine
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("import --from")
struct MigrationTests {
    private typealias Item = FakeMigrationSource.Item

    /// The reply of Redis 8.8 to DUMP for an array, which has RDB type 28.
    private static let arrayPayload: [UInt8] = [
        0x1c, 1, 0, 0, 3, 1, 0x61, 0x0e, 0, 0x30, 0x28, 0xe7, 0xc7, 0xa5, 0xbc, 0xbb, 0xf8,
    ]
    private static let five = (1...5).map { Item("k\($0)") }

    private let node: SingleNodeFixture

    init() throws {
        node = try SingleNodeFixture {
            $0.node.limits.maxValueSize = 500
            $0.node.settings = [SettingReport(name: "max.value_size", value: "500", origin: "flag")]
        }
    }

    private func copy(
        _ source: FakeMigrationSource, _ flags: String..., login: String = "",
        variables: [String: String] = [:]
    ) async throws -> ToolRun {
        let server = try FakeRedisServer { source.session() }
        defer { server.stop() }
        let from = ["import", "--from", "redis://\(login)127.0.0.1:\(server.port)"]
        return await ToolRun(
            from + flags + ["--server", "\(node.server.address)"], variables: variables)
    }

    private func entry(_ key: GrepvineKey) async throws -> GrepvineEntry<[UInt8]>? {
        try await withGrepvineClient(node.clientConfiguration) {
            try await $0.allKeys.entry(key)
        }
    }

    @Test("keys keep their bytes, types, databases and absolute expiry times")
    func copies() async throws {
        let run = try await copy(
            FakeMigrationSource([
                Item("").with {
                    $0.name = [0, 0xff]
                    $0.expiry = 4_000_000_000_123
                },
                Item("h", "f\tv\n", .hash).with { $0.database = 3 },
                Item("deleted").with { $0.payload = nil }, Item("expired").with { $0.expiry = 5 },
            ]))
        #expect(run.code == .success && !run.errors.contains("not copied"), "\(run.errors)")
        #expect(run.output.hasPrefix("copied 2 keys (5 B), 2 expired or deleted, 0 not copied"))
        #expect(try await entry(GrepvineKey([0, 0xff]))?.expiry?.milliseconds == 4_000_000_000_123)
        #expect(try await entry("@db3/h")?.contentType == .hash)
    }

    @Test("a document of RedisJSON becomes a JSON string with the same expiry")
    func json() async throws {
        let item = Item("j").with {
            $0.type = "ReJSON-RL"
            $0.payload = Array("[1]".utf8)
            $0.expiry = 4_000_000_000_123
        }
        #expect(try await copy(FakeMigrationSource([item])).code == .success)
        let copied = try #require(try await entry("j"))
        #expect(copied.value == Array("[1]".utf8) && copied.contentType == .json)
        #expect(copied.expiry?.milliseconds == item.expiry)
    }

    @Test("each key that cannot be copied is named with its type", arguments: [false, true])
    func rejections(isDryRun: Bool) async throws {
        let source = FakeMigrationSource([
            Item("a\n").with {
                $0.type = "array"
                $0.payload = Self.arrayPayload
            },
            Item("long", String(repeating: "x", count: 501)),
            Item("huge", String(repeating: "x", count: 2000)), Item("good"), Item(""),
            Item("@db1/a"), Item("far").with { $0.database = 16 },
            Item("corrupt").with { $0.payload = [0] },
        ])
        let run = try await copy(source, "--max-key-size", "1k", "--dry-run=\(isDryRun)")
        #expect(run.code == .partial)
        #expect(run.output.contains("1 key (1 B), 0 expired or deleted, 7 not copied"))
        for line in [
            #""a\x0a" (array, database 0): Grepvine does not support RDB type 28"#,
            #""huge" (string, database 0): it has more than 1024 bytes"#, #""" (string"#,
            #""@db1/a" (string"#, #""far" (string, database 16)"#, #""corrupt" (string"#,
            #""long" (string"#,
        ] {
            #expect(run.errors.contains("not copied: \(line)"))
        }
        #expect(try await (entry("good") == nil) == isDryRun)
    }

    @Test("existing keys are replaced only with --overwrite, and unrelated keys do not matter")
    func existing() async throws {
        let source = FakeMigrationSource(Self.five)
        #expect(await node.run("set", "k1", "mine").code == .success)
        let refused = try await copy(source)
        #expect(refused.code == .failure && refused.errors.contains("use --overwrite"))
        #expect(try await copy(source, "--prefix", "new/").code == .success)
        #expect(try await entry("new/k5")?.value == Array("v".utf8))
        #expect(
            try await copy(FakeMigrationSource([Item("k2")]), "--match", "k[2-5]").code == .success)
        #expect(try await entry("k1")?.value == Array("mine".utf8))
        #expect(try await copy(source, "--overwrite").code == .success)
        #expect(try await entry("k1")?.value == Array("v".utf8))
    }

    @Test("a lost connection is replaced without losing keys", arguments: ["SCAN", "TYPE", "DUMP"])
    func reconnects(command: String) async throws {
        let source = FakeMigrationSource(Self.five.map { $0.with { $0.database = 2 } }) {
            $0 == command && $1 == 2 ? .disconnect : nil
        }
        let run = try await copy(source)
        #expect(run.code == .success && run.output.hasPrefix("copied 5 keys"))
    }

    @Test("a source that dies, stays silent or restarts makes the copy incomplete")
    func incomplete() async throws {
        let restarted = FakeMigrationSource.bulk("run_id:b\r\n# Keyspace\r\n")
        let cases: [(message: String, faults: FakeMigrationSource.Faults)] = [
            ("incomplete: 127.0.0.1", { $0 == "SCAN" && $1 > 1 ? .disconnect : nil }),
            ("no reply within", { $0 == "SCAN" && $1 > 1 ? .reply("") : nil }),
            ("LOADING", { $0 == "DUMP" && $1 > 2 ? .reply("-LOADING now\r\n") : nil }),
            ("OOM full", { $0 == "DUMP" && $1 > 2 ? .reply("-OOM full\r\n") : nil }),
            ("was restarted", { $0 == "INFO" && $1 > 2 ? .reply(restarted) : nil }),
        ]
        for (message, faults) in cases {
            let timeout = message == "no reply within" ? "1s" : "60s"
            let source = FakeMigrationSource(Self.five, faults: faults)
            let run = try await copy(source, "--overwrite", "--json", "--from-timeout", timeout)
            #expect(run.code == .partial && run.errors.contains(message), "\(run.errors)")
            #expect(run.output.hasPrefix(#"{"complete":false"#))
            #expect(!run.errors.contains("not copied"), "\(run.errors)")
        }
    }

    @Test("a source that is still loading is not taken for an empty one")
    func loading() async throws {
        let info = FakeMigrationSource.bulk("run_id:a\r\nloading:1\r\n# Keyspace\r\n")
        let source = FakeMigrationSource(Self.five) { name, _ in
            name == "INFO" ? .reply(info) : nil
        }
        let run = try await copy(source)
        #expect(run.code == .failure && run.errors.contains("still loading"), "\(run.errors)")
    }

    @Test("the password is sent but never printed, even if the server repeats it")
    func password() async throws {
        let source = FakeMigrationSource([]) { _, _ in .reply("-ERR unknown: AUTH hunter2\r\n") }
        let runs = [
            try await copy(source, login: "ada:hunter2@"),
            try await copy(source, login: "ada@", variables: ["GREPVINE_FROM_PASSWORD": "hunter2"]),
            try await copy(source, login: "hunter2@"),
            await ToolRun(["import", "redis://:hunter2@host"]),
            await ToolRun(["import", "--from", "redis://ada:hunter2"]),
        ]
        #expect(source.commands("AUTH") == [["ada", "hunter2"], ["ada", "hunter2"]])
        #expect(runs.allSatisfy { $0.code == .failure && !$0.errors.contains("hunter2") })
    }
}

@Suite("the source of a migration")
struct MigrationSourceTests {
    @Test("a URL has an optional login, port and database")
    func urls() throws {
        let full = try RedisURL("rediss://ada:p%40:s/@s@[::1]:7000/15")
        #expect(full.address == GrepvineAddress(host: "::1", port: 7000) && full.usesTLS)
        #expect(full.user == Array("ada".utf8) && full.password == Array("p@:s/@s".utf8))
        #expect(full.database == 15)
        let short = try RedisURL("redis://:secret@cache/")
        #expect(short.address == GrepvineAddress(host: "cache", port: 6379) && !short.usesTLS)
        #expect(short.user == nil && short.database == nil)
    }

    @Test(
        "invalid URLs and flags that do not belong together are refused",
        arguments: [
            ("--from cache", "must begin with"), ("--from redis://", "expected HOST"),
            ("--from redis://::1", "expected HOST"), ("--from redis://h/16", "0 to 15"),
            ("--from redis://h?db=1", "parameters"), ("--from redis://:%g@h", "%25"),
            ("--from rediss://h", "needs --from-ca"), ("", "needs a FILE or --from"),
            ("--from redis://h --from-ca ca.pem", "needs a rediss://"),
            ("--from redis://:a@h --from-password b", "only one of"),
            ("--from redis://h --ttl 1s", "--ttl cannot be used with --from"),
            ("file --dry-run", "--dry-run cannot be used with a FILE"),
        ])
    func usage(flags: String, message: String) async {
        let run = await ToolRun(["import"] + flags.split(separator: " ").map(String.init))
        #expect(run.code == .failure && run.errors.contains(message), "\(run.errors)")
    }

    private func state(epoch: Int = 2, _ slots: String, role: String = "master") -> SourceState {
        var state = SourceState(info: "run_id:a\r\nrole:\(role)\r\ncluster_enabled:1\r\n")
        let isValid = state.readOwnLine(
            of: "b ::1:7001@17001 master - 0 0 1 connected 100-16383\n"
                + "a ::1:7000@17000 myself,\(role) - 0 0 \(epoch) connected \(slots)\n")
        #expect(isValid)
        return state
    }

    @Test("migrating slots, moved slots and a failover are detected")
    func clusterChanges() {
        let before = state("0-98 99")
        #expect(before.slots == Set(0...99) && before.change(since: before) == nil)
        #expect(state("0-99 [7->-b]").defect != nil && state("0-99 [100-<-b]").defect != nil)
        for after in [state("0-98"), state(epoch: 3, "0-99"), state("0-99", role: "slave")] {
            #expect(after.change(since: before) != nil)
        }
    }
}
