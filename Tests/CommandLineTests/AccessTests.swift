import Grepvine
import GrepvineDistCore
import GrepvineServer
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Users and tokens over TLS", .timeLimit(.minutes(5)))
final class AccessTests {
    private let directory = CertificateDirectory(
        "/tmp/grepvine-access-\(UInt64.random(in: 0...(.max)))")
    private var nodes: [SingleNodeFixture] = []
    private var seeds: [GrepvineAddress] = []

    deinit { directory.remove() }

    private func start(_ count: Int, evicts: Bool = false) async throws {
        try directory.create()
        for number in 1...count {
            let node = try SingleNodeFixture {
                $0.tls = .node(directory: directory.path)
                $0.node.name = "n\(number)"
                if evicts {
                    $0.node.limits.maxMemory = 64 << 20
                    $0.node.limits.eviction = .s3fifo
                }
                guard count > 1 else { return }
                $0.node.expectedNodes = count
                $0.node.seeds = [seeds.first ?? GrepvineAddress(host: "127.0.0.1", port: 1)]
                $0.node.use(gossipPreset: "local")
            }
            nodes.append(node)
            seeds.append(node.server.address)
        }
        let deadline = ContinuousClock.now + .seconds(120)
        while await run("set other/a theirs --consistency all").code != .success {
            try #require(.now < deadline, "the cluster did not form")
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Runs a command, with the administrator's certificate unless it is given other credentials.
    private func run(
        _ line: String, variables: [String: String] = [:], files: [String: String] = [:]
    )
        async -> ToolRun
    {
        let connection = ["--server", "\(seeds[0])", "--tls-dir", directory.path]
        return await ToolRun(
            line.split(separator: " ").map(String.init) + connection,
            variables: variables.merging(["GREPVINE_TIMEOUT": "120s"]) { own, _ in own },
            files: files)
    }

    private func client(_ credentials: GrepvineCredentials?) -> GrepvineClientConfiguration {
        var configuration = GrepvineClientConfiguration(seeds: seeds)
        configuration.tls = GrepvineTLSConfiguration(caFile: directory.path + "/ca.pem")
        configuration.credentials = credentials
        configuration.timeout = .seconds(120)
        configuration.connectTimeout = .seconds(120)
        return configuration
    }

    private func code(of body: () async throws -> some Any) async -> GrepvineError.Code? {
        do { _ = try await body() } catch { return (error as? GrepvineError)?.code }
        return nil
    }

    @Test("import and export reach only a token's keys, and two users can import one file")
    func importAndExport() async throws {
        try await start(1)
        let files = try ImportDirectory()
        let path = try files.write(#"{"id":"team/a"}\#n{"id":"other/a"}\#n"#.utf8)
        func token(_ role: String) async -> String {
            "--token " + (await run("token create --role \(role) --prefix team/").output.trimmed)
        }
        for writer in [await token("write"), await token("write")] {
            let result = await run("import \(path) --key id \(writer)")
            #expect(result.code == .partial && result.output.hasPrefix("imported 1 document,"))
            #expect(result.errors.contains(":2: permission-denied"), "\(result.errors)")
        }
        #expect(await run("get other/a").output == "theirs")
        let reader = await token("read")
        #expect(await run("import \(path) --key id \(reader)").errors.contains("permission-denied"))
        let own = await run("export --documents --prefix team/ \(reader)")
        #expect(own.code == .success && own.output == #"{"id":"team/a"}\#n"#)
        let all = await run("export \(reader)")
        #expect(all.code == .failure && all.output == "")
    }

    @Test("every form of a listing shows a token its own keys")
    func listings() async throws {
        try await start(1)
        #expect(await run("set team/a ours").code == .success)
        let token = await run("token create --role read --prefix team/").output.trimmed
        for form in ["keys", "keys --long", "keys --json", "keys --long --consistency quorum"] {
            let result = await run("\(form) --token \(token)")
            #expect(result.code == .success, "\(form): \(result.errors)")
            #expect(result.output.contains("team/a") && !result.output.contains("other/a"))
        }
    }

    @Test("an import needs statistics only if the cluster may evict", arguments: [false, true])
    func importWithoutStatistics(evicts: Bool) async throws {
        try await start(1, evicts: evicts)
        let files = try ImportDirectory()
        defer { withExtendedLifetime(files) {} }
        let path = try files.write("{}\n".utf8)
        let token = await run("token create --role write --prefix team/").output.trimmed
        let result = await run("import \(path) --prefix team/ --token \(token)")
        let expected: ExitCode = evicts ? .partial : .success
        #expect(result.code == expected, "\(result.errors)")
        #expect(result.errors.contains("cannot tell") == evicts)
    }

    @Test(
        "the Swift client works with a password and a token, also after a node has stopped", .long)
    func swiftClient() async throws {
        try await start(3)
        let added = await run(
            "user add ann --role write --prefix team/", files: ["-": "pw\n"])
        #expect(added.output == "added user ann\n", "\(added.errors)")
        let token = await run("token create --role write --prefix team/").output.trimmed
        for isStopped in [false, true] {
            if isStopped { nodes.removeLast() }
            for credentials in [
                GrepvineCredentials.token(token), .password(user: "ann", password: "pw"),
            ] {
                try await withGrepvineClient(client(credentials)) { client in
                    let strings = client.strings.with(consistency: .quorum)
                    for _ in 0..<5 {
                        try await strings.set("team/a", "ours")
                        #expect(try await strings.get("team/a") == "ours")
                        let read = await code { try await strings.get("other/a") }
                        let write = await code { try await strings.set("other/a", "x") }
                        #expect(read == .permissionDenied && write == .permissionDenied)
                    }
                    #expect(try await client.strings.increment("team/n") > 0)
                    try await client.strings.update("team/a") { _ in nil }
                }
            }
        }
        #expect(await run("get other/a").output.trimmed == "theirs")
        try await withGrepvineClient(client(.token(token))) { client in
            try await client.strings.set("team/a", "ours")
            let revoked = await run("token revoke \(token) --timeout 5s")
            #expect(revoked.code == .partial && revoked.errors.contains("not confirmed by n3"))
            #expect(!revoked.output.contains(token))
            #expect(await code { try await client.strings.get("team/a") } == .unauthenticated)
        }
        try await withGrepvineClient(client(nil)) { client in
            #expect(await code { try await client.strings.get("team/a") } == .unauthenticated)
        }
    }

    @Test("a user who may write under a prefix cannot change its rule, or see any rule")
    func prefixRules() async throws {
        try await start(1)
        #expect(await run("rule set other/ --ttl 1d").code == .success)
        let token = await run("token create --role write --prefix team/").output.trimmed
        try await withGrepvineClient(client(.token(token))) { client in
            let change = TopologyChange.rule(
                prefix: Array("team/".utf8), PrefixRule(lifetime: .unlimited))
            #expect(await code { try await client.change(topology: change) } == .permissionDenied)
            let topology = try await client.topology()
            #expect(topology.settings.rules.isEmpty)
        }
    }

    @Test("the commands create, list, use and remove users and tokens", .long)
    func commands() async throws {
        try await start(1)
        let created = await run(
            "token create --role read --prefix team/ --expires 30d --comment ci")
        let token = created.output.trimmed
        let id = try #require(Credentials(secret: Array(token.utf8)).tokenID)
        #expect(
            created.code == .success && created.errors.contains(id)
                && !created.errors.contains(token))
        let listed = await run("token list --json").output
        #expect(
            listed.contains(#""id":"\#(id)""#) && listed.contains("%R~team/*")
                && !listed.contains(token))
        #expect(await run("set team/a ours").code == .success)
        #expect(await run("keys --token-file t", files: ["t": token + "\n"]).output == "team/a\n")
        let backup = directory.path + "-backup"
        for line in [
            "get other/a", "set team/a x", "status", "user list", "backup create \(backup)",
            "await-sync --timeout 5s", "repair", "rule list", "rule set team/ --ttl 1d",
        ] {
            let refused = await run(line, variables: ["GREPVINE_TOKEN": token])
            #expect(
                refused.code == .failure && refused.errors.contains("permission-denied"), "\(line)")
            #expect(refused.errors.split(separator: "\n").count == 1, "\(refused.errors)")
        }
        #expect(await run("token revoke \(id)").code == .success)
        #expect(await run("get team/a --token \(token)").errors.contains("unauthenticated"))

        let add = "user add ann --role read --limit-greps 2 --password-file p"
        #expect(await run(add, files: ["p": "hunter2\n"]).code == .success)
        #expect(await run(add, files: ["p": "other\n"]).errors.contains("exists already"))
        let users = await run("user list").output
        #expect(users.contains("maxgreps=2") && !users.contains("hunter2"))
        let status = await run("status --user ann --password-file p", files: ["p": "hunter2"])
        #expect(status.code == .success, "\(status.output) \(status.errors)")
        #expect(await run("user remove ann").code == .success)
        #expect(await run("user remove ann").code == .negative)
    }

    @Test(
        "a mistake is reported without repeating a secret",
        arguments: [
            ("get k --token-file s3cret", "cannot read the file that --token-file names"),
            ("get k --token s3cret --user ann", "--token and --user cannot be used together"),
            ("get k --password s3cret", "--password needs --user"),
            ("get k --user ann", "--user needs a password"),
            ("user add ann --role read --password-file s3cret", "cannot read the file"),
            ("user add ann", "--role or --rules is required"),
            ("token create --role read --prefix=", "--prefix must not be empty"),
            ("token create --role admin --prefix a", "--prefix cannot limit the role admin"),
        ])
    func mistakes(line: String, message: String) async {
        let run = await ToolRun(line.split(separator: " ").map(String.init))
        #expect(
            run.code == .failure && run.errors.contains(message) && !run.errors.contains("s3cret"))
    }

    @Test("neither config show nor a dump of a client's configuration has a secret")
    func secretsAreHidden() async {
        let shown = await ToolRun(["config", "show", "--token", "s3cret", "--password", "s3cret"])
        #expect(shown.code == .success && !shown.output.contains("s3cret"))
        var text = ""
        let configuration = client(.password(user: "ann", password: "s3cret"))
        dump(configuration, to: &text)
        text += "\(configuration)"
        #expect(
            text.contains("password of ann") && !text.contains("s3cret")
                && !text.contains("- 115\n"))
    }
}
