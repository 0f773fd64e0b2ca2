import GrepvineTools

/// Reads OpenTelemetry's standard environment variables into the trace settings that no other
/// source has set.
struct OpenTelemetryEnvironment {
    let variables: [String: RawArgument]

    /// Applies the variables, and returns a notice if it ignores an endpoint. Without an endpoint
    /// the others are not read, because they may be meant for another program.
    func apply(to values: inout ResolvedSettings) throws(CommandError) -> String? {
        guard values.accepts(.traceEndpoint), !isDisabled else { return nil }
        func set(
            _ setting: Setting, _ variable: (name: String, text: String)?,
            _ convert: (String) -> String = { $0 }
        ) throws(CommandError) {
            guard let variable, !values.isSet(setting) else { return }
            try values.set(
                setting, to: RawArgument(convert(variable.text)), from: .environment(variable.name))
        }
        if !values.isSet(.traceEndpoint) {
            guard let endpoint = exporterVariable("ENDPOINT") else { return nil }
            if let transport = exporterVariable("PROTOCOL"), transport.text.lowercased() == "grpc" {
                return "\(endpoint.name) is ignored, because \(transport.name) is grpc; set"
                    + " --trace-endpoint to the collector's OTLP/HTTP port to export traces"
            }
            try set(.traceEndpoint, endpoint) { url in
                guard endpoint.name == "OTEL_EXPORTER_OTLP_ENDPOINT" else { return url }
                return url + (url.last == "/" ? "v1/traces" : "/v1/traces")
            }
        }
        try set(.traceService, variable("OTEL_SERVICE_NAME"))
        try set(.traceAttributes, variable("OTEL_RESOURCE_ATTRIBUTES"))
        try set(.traceHeaders, exporterVariable("HEADERS"))
        try set(.traceCA, exporterVariable("CERTIFICATE"))
        try set(.traceTimeout, exporterVariable("TIMEOUT")) { Int($0) == nil ? $0 : $0 + "ms" }
        try set(.traceCompression, exporterVariable("COMPRESSION"))
        return nil
    }

    private var isDisabled: Bool {
        if variable("OTEL_SDK_DISABLED")?.text.lowercased() == "true" { return true }
        guard let exporters = variable("OTEL_TRACES_EXPORTER") else { return false }
        return !exporters.text.lowercased().split(separator: ",").contains { $0.trimmed == "otlp" }
    }

    /// Returns the exporter's variable for traces, or else the one for all signals.
    private func exporterVariable(_ suffix: String) -> (name: String, text: String)? {
        variable("OTEL_EXPORTER_OTLP_TRACES_" + suffix) ?? variable("OTEL_EXPORTER_OTLP_" + suffix)
    }

    private func variable(_ name: String) -> (name: String, text: String)? {
        variables[name].map(\.description.trimmed).flatMap { $0.isEmpty ? nil : (name, $0) }
    }
}
