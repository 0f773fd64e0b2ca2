import GrepvineDistCore
import GrepvineServer
package import GrepvineTools

/// Settings for the sampling and export of traces.
extension Setting {
    static let tracing: [Setting] = [
        traceEndpoint,
        Setting(
            key: "trace.sample", .percentage, to: \.node.tracing.sampleRatio, .tracing,
            "Share of the requests without a trace context that are traced."),
        Setting(
            key: "trace.max_rate", .integer(1...1_000_000), to: \.node.tracing.maxTracesPerSecond,
            .tracing,
            "Maximum number of requests that this node traces per second, separately for those "
                + "with and without a trace context."),
        traceService, traceAttributes, traceHeaders, traceHeadersFile, traceCA, traceTimeout,
        traceCompression,
    ]

    static let traceEndpoint = Flag<String?>(
        key: "trace.endpoint", .text("URL"), .tracing, for: nodes,
        "URL of an OTLP/HTTP receiver, such as http://127.0.0.1:4318; turns tracing on. A URL "
            + "without a path gets /v1/traces.")
    static let traceService = Flag<String>(
        key: "trace.service", .name, default: .text("grepvine"), .tracing, for: nodes,
        "Service name (service.name) of the spans.")
    static let traceAttributes = Flag<String?>(
        key: "trace.attributes", .pairs, .tracing, for: nodes,
        "Extra resource attributes of the spans, such as deployment.environment.name=test.")
    static let traceHeaders = Flag<String?>(
        key: "trace.headers", .pairs, .tracing, for: nodes, isSecret: true,
        "Extra HTTP headers for the endpoint. Prefer a file or the environment, as `ps` shows "
            + "flags.")
    static let traceHeadersFile = Flag<RawArgument?>(
        key: "trace.headers_file", .raw("FILE"), .tracing, for: nodes,
        "File with one extra HTTP header per line, as NAME: VALUE.")
    static let traceCA = Flag<String?>(
        key: "trace.ca", .raw("FILE"), .tracing, for: nodes,
        "PEM file of the certificate authorities to trust for an https endpoint. Default: "
            + "those of the system.")
    static let traceTimeout = Flag<Duration>(
        key: "trace.timeout",
        .duration(.milliseconds(10)...(.seconds(TraceExportSettings.maxTimeoutSeconds))),
        default: .text("10s"), .tracing, for: nodes, "Maximum time for one request to the endpoint."
    )
    static let traceCompression = Flag<TraceCompression>(
        key: "trace.compression", .choice(of: TraceCompression.self), default: .text("none"),
        .tracing,
        for: nodes, "Compression of the requests to the endpoint.")
}

/// A ratio from 0 to 1, written as a percentage.
extension Double: SettingValue {
    package static func parse(_ input: SettingInput) -> Double? {
        Probability.parse(input).map { Double($0.millionths) / 1_000_000 }
    }

    package func text(as kind: SettingKind) -> String? {
        Probability(millionths: UInt32((self * 1_000_000).rounded()))?.description
    }
}
