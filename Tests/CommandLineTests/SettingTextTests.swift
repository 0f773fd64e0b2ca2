import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Settings that cannot be meant")
struct SettingTextTests {
    @Test(
        "config check refuses the value and names the cause",
        arguments: [
            ("ZONE", "east\r", #"`east\r`; it has a carriage return"#),
            ("ZONE", "east ", "ends with white space"), ("ZONE", "\u{a0}east", "begins with white"),
            ("ZONE", "\"east\"", "quotation marks"), ("CLUSTER", "\u{feff}shop", "U+FEFF"),
            ("NAME", "a\u{1b}[8m", #"`a\x1b[8m`"#), ("DATA", "/tmp/d\r", "carriage return"),
            ("DATA", "~/d", "not expanded"), ("TLS_DIR", "certs\n", "line feed"),
            ("MAX_MEMORY", "1g\r", "carriage return"), ("HOST_LABEL", "a\u{200b}", "U+200B"),
            ("SEEDS", "127.0.0.1 127.0.0.2", "comma-separated"),
            ("SEEDS", "a;b", "comma-separated"),
            ("SEEDS", "a:7946 b", "comma-separated"), ("SEEDS", "10.0.1", "HOST"),
            ("SEEDS", "a..b", "HOST"), ("SEEDS", "\"a,b\"", "HOST"), ("SEEDS", ".", "HOST"),
        ])
    func refused(name: String, value: String, cause: String) async {
        let run = await ToolRun(["config", "check"], variables: ["GREPVINE_\(name)": value])
        #expect(run.code == .failure)
        #expect(run.errors.contains("GREPVINE_\(name)") && run.errors.contains(cause))
    }

    @Test(
        "ordinary values are accepted",
        arguments: [
            ("ZONE", "Zürich 2"), ("ZONE", "l'est"), ("SEEDS", "a.example., my_b:1, [::1],\r"),
            ("ADVERTISE", "a.example."), ("TRACE_ATTRIBUTES", "a=b,\n c=d\n"),
        ])
    func accepted(name: String, value: String) async {
        let run = await ToolRun(["config", "check"], variables: ["GREPVINE_\(name)": value])
        #expect(run.code == .success, "\(run.errors)")
    }

    @Test("no setting from the environment takes a control character")
    func everySetting() {
        for setting in Setting.all where setting.key != nil && setting.kind != .pairs {
            var values = ResolvedSettings([setting])
            #expect(throws: CommandError.self, "\(setting.flag)") {
                try values.set(setting, to: "a\u{7}", from: .environment("E"))
            }
        }
    }

    @Test("a secret may have spaces at its ends, and a pattern or prefix any character")
    func data() throws {
        let argv = ["--password", " 'a' ", "-e", "a\t ", "--prefix", "\r"]
        let values = try ToolRun.values("grep", argv).values
        #expect(values[.password] == " 'a' " && values[.regexp] == ["a\t "])
    }

    @Test(
        "ready asks no node other than those of GREPVINE_SERVER without saying so",
        arguments: [
            ("127.0.0.1:7000", nil, "refused"), ("127.0.0.2", nil, "refused"),
            ("a.example,b.example", nil, "refused"), ("a.example,127.0.0.1:7946", nil, "silent"),
            ("localhost", nil, "silent"), ("box.example", nil, "silent"), ("", nil, "silent"),
            ("a.example", .environment("GREPVINE_HTTP_PORT"), "warned"),
            ("a.example", .file("f"), "warned"), ("a.example", .flag("--http-port"), "silent"),
        ] as [(String, SettingOrigin?, String)])
    func ready(server: String, origin: SettingOrigin?, expected: String) throws {
        var values = ResolvedSettings(Command.ready.settings)
        if let origin { try values.set(.httpPort, to: "8000", from: origin) }
        values.fillDefaults(hostName: "box")
        let console = ToolRun.console(variables: ["GREPVINE_SERVER": server])
        let invocation = Invocation(
            command: .ready, values: values, arguments: [], console: console)
        let node = try GrepvineServerConfiguration(values)
        let isAccepted = (try? invocation.checkServerVariable(against: [node])) != nil
        let outcome = !isAccepted ? "refused" : console.errors.written.isEmpty ? "silent" : "warned"
        #expect(outcome == expected)
    }
}
