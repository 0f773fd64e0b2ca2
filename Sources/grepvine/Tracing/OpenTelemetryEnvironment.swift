import GrepvineTools

/// Reads OpenTelemetry's standard environment variables into the trace settings that no other
/// source has set. Platforms give them to all programs, so an unusable one is only a warning.
struct OpenTelemetryEnvironment {
    let console: Console

    /// Applies the variables, and returns a notice for each that it ignores. Without an endpoint
    /// the others are not read, because they may be meant for another program.
    func apply(to values: inout ResolvedSettings) -> [String] {
        guard values.accepts(.traceEndpoint), !isDisabled else { return [] }
        var notices: [String] = []
        func set(
            _ setting: Setting, _ variable: (name: String, text: String)?,
            _ convert: (String) -> String = { $0 }
        ) {
            guard let variable, !values.isSet(setting) else { return }
            var changed = values
            do throws(CommandError) {
                let argument = RawArgument(convert(variable.text))
                try changed.set(setting, to: argument, from: .environment(variable.name))
                try TraceExportSettings.check(setting, in: changed, console)
                values = changed
            } catch {
                notices.append("\(error.message); the variable is ignored")
            }
        }
        if !values.isSet(.traceEndpoint) {
            guard let endpoint = exporterVariable("ENDPOINT") else { return [] }
            if let transport = exporterVariable("PROTOCOL"), transport.text.lowercased() == "grpc" {
                return [
                    "\(endpoint.name) is ignored, because \(transport.name) is grpc; set"
                        + " --trace-endpoint to the collector's OTLP/HTTP port to export traces"
                ]
            }
            set(.traceEndpoint, endpoint) { url in
                guard endpoint.name == "OTEL_EXPORTER_OTLP_ENDPOINT" else { return url }
                return url + (url.last == "/" ? "v1/traces" : "/v1/traces")
            }
            guard values.isSet(.traceEndpoint) else { return notices }
        }
        set(.traceService, variable("OTEL_SERVICE_NAME"))
        set(.traceAttributes, variable("OTEL_RESOURCE_ATTRIBUTES"))
        set(.traceHeaders, exporterVariable("HEADERS"))
        set(.traceCA, exporterVariable("CERTIFICATE"))
        set(.traceTimeout, exporterVariable("TIMEOUT")) { text in
            guard let milliseconds = Int(text) else { return text }
            // 0 means no limit, and the longest timeout comes closest.
            return milliseconds == 0 ? "\(TraceExportSettings.maxTimeoutSeconds)s" : text + "ms"
        }
        set(.traceCompression, exporterVariable("COMPRESSION")) { $0.lowercased() }
        return notices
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
        console.variables[name].map(\.description.trimmed).flatMap { $0.isEmpty ? nil : (name, $0) }
    }
}
