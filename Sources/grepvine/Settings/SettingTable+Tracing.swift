import GrepvineDistCore
import GrepvineServer
import GrepvineTools

/// Settings for the sampling and export of traces.
extension Setting {
    private static let nodes = ["serve", "dev", "config show"]

    static let tracing: [Setting] = [
        Setting(
            key: "trace.endpoint", .text("URL"), default: .none, .tracing, for: nodes,
            "URL of an OTLP/HTTP receiver, such as http://127.0.0.1:4318; turns tracing on. A URL "
                + "without a path gets /v1/traces."),
        Setting(
            key: "trace.sample", .percentage, to: \.node.tracing.sampleRatio, .tracing, for: nodes,
            "Share of the requests without a trace context that are traced."),
        Setting(
            key: "trace.maxRate", .integer(1...1_000_000), to: \.node.tracing.maxTracesPerSecond,
            .tracing, for: nodes,
            "Maximum number of requests that this node traces per second, separately for those "
                + "with and without a trace context."),
        Setting(
            key: "trace.service", .name, default: .text("grepvine"), .tracing, for: nodes,
            "Service name (service.name) of the spans."),
        Setting(
            key: "trace.attributes", .text("NAME=VALUE,…"), default: .none, .tracing, for: nodes,
            "Extra resource attributes of the spans, such as deployment.environment.name=test."),
        Setting(
            key: "trace.headers", .text("NAME=VALUE,…"), default: .none, .tracing, for: nodes,
            isSecret: true,
            "Extra HTTP headers for the endpoint. Prefer a file or the environment, as `ps` shows "
                + "flags."),
        Setting(
            key: "trace.headersFile", .raw("FILE"), default: .none, .tracing, for: nodes,
            "File with one extra HTTP header per line, as NAME: VALUE."),
        Setting(
            key: "trace.ca", .raw("FILE"), default: .none, .tracing, for: nodes,
            "PEM file of the certificate authorities to trust for an https endpoint. Default: "
                + "those of the system."),
        Setting(
            key: "trace.timeout", .duration(.milliseconds(10)...(.seconds(300))),
            default: .text("10s"), .tracing, for: nodes,
            "Maximum time for one request to the endpoint."),
        Setting(
            key: "trace.compression", .choice(["none", "gzip"]), default: .text("none"), .tracing,
            for: nodes, "Compression of the requests to the endpoint."),
    ]
}

/// A ratio from 0 to 1, written as a percentage.
extension Double: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) {
        guard let probability = PercentFormat.parse(text) else { return nil }
        self = Double(probability.millionths) / 1_000_000
    }

    func text(as kind: SettingKind) -> String? {
        Probability(millionths: UInt32((self * 1_000_000).rounded()))?.description
    }
}
