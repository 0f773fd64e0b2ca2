import GrepvineNodeCore

extension PrometheusRenderer {
    static func tracing(_ context: NodeContext, _ report: inout PrometheusWriter) {
        let sources = context.spans.isEnabled ? TraceSampler.Source.allCases : nil
        report.counter(
            .unstable("traces_limited_total"),
            "Requests and background tasks that this node selected for tracing, and ran without a"
                + " trace because of a limit on traces per second or on open spans.",
            by: "source", sources?.map { ("\($0)", context.sampler.limited[$0] ?? 0) })
    }

    static func spanExport(_ export: SpanExportMetrics?, _ report: inout PrometheusWriter) {
        report.counter(
            .unstable("trace_spans_exported_total"),
            "Trace spans of this node that the OTLP collector has accepted.", export?.exported)
        report.counter(
            .unstable("trace_spans_dropped_total"),
            "Trace spans of this node that were lost, because the export queue was full, the OTLP "
                + "collector rejected them, or it was unavailable for all retries.",
            by: "reason",
            export.map {
                [
                    ("queue_full", $0.overflowed), ("rejected", $0.rejected),
                    ("unavailable", $0.undelivered),
                ]
            })
        report.counter(
            .unstable("trace_export_failures_total"),
            "Failed requests with this node's trace spans to the OTLP collector, including those "
                + "that were retried.",
            export?.failedRequests)
    }
}
