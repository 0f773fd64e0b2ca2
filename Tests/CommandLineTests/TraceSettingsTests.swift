import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Settings of the trace export")
struct TraceSettingsTests {
    private static let endpoint = ["--trace-endpoint", "http://h:4318"]

    static func settings(_ flags: [String], file: String = "") throws -> TraceExportSettings? {
        try TraceExportSettings(
            ToolRun.values("serve", flags).values, ToolRun.console(files: ["f": file]))
    }

    @Test(
        "an endpoint without a path gets the standard one, and loopback is recognised",
        arguments: [
            ("http://h:4318", "http://h:4318/v1/traces", false),
            ("HTTPS://h/", "https://h/v1/traces", false),
            ("http://[::1]:4318/otlp/v1/traces", "http://[::1]:4318/otlp/v1/traces", true),
            ("http://localhost", "http://localhost/v1/traces", true),
        ])
    func url(_ given: String, _ url: String, _ isLoopback: Bool) throws {
        let settings = try Self.settings(["--trace-endpoint", given])
        #expect(settings?.url == url && settings?.isLoopback == isLoopback)
    }

    @Test("headers are decoded, the file replaces the flag, and the service flag wins")
    func values() throws {
        #expect(try Self.settings([]) == nil)
        let flags = Self.endpoint + ["--trace-attributes", "service.name=a, k = x%2Cy"]
        #expect(try Self.settings(flags)?.resource["service.name"] == "a")
        let more = ["--trace-headers", "a=b%20c=,X-Key=old", "--trace-headers-file", "f"]
        let settings = try #require(
            try Self.settings(
                flags + more + ["--trace-service", "s"], file: "# note\r\n\r\nx-key: 1:2%\r\n"))
        #expect(settings.headers.map { "\($0.name) \($0.value)" } == ["a b c=", "x-key 1:2%"])
        #expect(settings.resource["service.name"] == "s" && settings.resource["k"] == "x,y")
    }

    @Test(
        "an invalid setting is refused without quoting a credential",
        arguments: [
            (["--trace-endpoint", "h:4317"], "--trace-endpoint: invalid URL"),
            (["--trace-endpoint", "file:///secret"], "invalid URL"),
            (["--trace-endpoint", "http://h:99999"], "invalid URL"),
            (["--trace-endpoint", "http://"], "invalid URL"),
            (["--trace-endpoint", "http://u:secret@h"], "must not have a user"),
            (endpoint + ["--trace-headers", "a=b,secret"], "item 2: expected NAME=VALUE"),
            (endpoint + ["--trace-headers", "a=secret%0D%0Ab: c"], "control character"),
            (endpoint + ["--trace-headers", "Bearer secret=b"], "not a valid HTTP header name"),
            (endpoint + ["--trace-headers", "Content-Type=a"], "cannot be set"),
            (endpoint + ["--trace-headers-file", "f"], "f: line 2: expected NAME: VALUE"),
            (endpoint + ["--trace-headers-file", "g"], "g: no such file"),
            (endpoint + ["--trace-ca", "/dev/null"], "needs an https endpoint"),
            (["--trace-endpoint", "https://h", "--trace-ca", "/dev/null"], "CA certificate"),
        ] as [([String], String)])
    func invalid(_ flags: [String], _ expected: String) throws {
        let error = try #require(throws: CommandError.self) {
            try Self.settings(flags, file: "\nsecret\n")
        }
        #expect(error.message.contains(expected) && !error.message.contains("secret"))
    }

    /// Returns the rows of `config show` for tracing that are not at their defaults.
    private static func shown(_ variables: [String: String], _ flags: [String] = []) async
        -> [String]
    {
        let run = await ToolRun(["config", "show"] + flags, variables: variables)
        return (run.errors + run.output).split(separator: "\n")
            .filter { $0.contains("trace") && !$0.hasSuffix("default") }
            .map { $0.split(separator: " ").prefix(2).joined(separator: " ") }
    }

    @Test("config show hides an endpoint that has a password")
    func endpointWithPassword() async {
        let shown = await Self.shown([:], ["--trace-endpoint", "http://u:secret@h"])
        #expect(shown == ["trace.endpoint hidden"])
    }

    @Test("OpenTelemetry's variables fill unset settings, but only with a usable endpoint")
    func environment() async {
        var variables = [
            "OTEL_SERVICE_NAME": "s", "OTEL_EXPORTER_OTLP_HEADERS": "a=b",
            "OTEL_EXPORTER_OTLP_TIMEOUT": "100", "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT": "200",
        ]
        #expect(await Self.shown(variables) == [])
        variables["OTEL_EXPORTER_OTLP_ENDPOINT"] = "http://h/otlp/"
        let rest = ["trace.headers hidden", "trace.timeout 200ms"]
        #expect(
            await Self.shown(variables, ["--trace-service", "t"])
                == ["trace.endpoint http://h/otlp/v1/traces", "trace.service t"] + rest)
        variables["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] = "http://t/p"
        #expect(
            await Self.shown(variables) == ["trace.endpoint http://t/p", "trace.service s"] + rest)
        variables["OTEL_EXPORTER_OTLP_PROTOCOL"] = "grpc"
        #expect(await Self.shown(variables) == ["grepvine: OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"])
        variables["OTEL_TRACES_EXPORTER"] = "none"
        #expect(await Self.shown(variables) == [])
    }
}
