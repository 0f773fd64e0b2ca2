import GrepvineReplication

extension PrometheusRenderer {
    static func tracing(_ context: NodeContext, _ report: inout PrometheusWriter) {
        let spans = context.spans.isEnabled ? context.spans : nil
        let (sources, sampler) = (
            spans == nil ? nil : TraceSampler.Source.allCases, context.sampler
        )
        report.counter(
            "traces_total", "Requests and background tasks that this node has traced.",
            by: "source", sources?.map { ("\($0)", sampler.started[$0] ?? 0) })
        report.counter(
            "traces_limited_total",
            "Requests and background tasks that this node selected for tracing, and ran without a"
                + " trace because of a limit on traces per second or on open spans.",
            by: "source", sources?.map { ("\($0)", sampler.limited[$0] ?? 0) })
        report.gauge(
            "trace_open_spans", "Spans that this node has started and not yet ended.",
            spans?.openCount)
        report.counter(
            "trace_span_overflows_total",
            "Spans that this node did not record because too many were open or had just ended.",
            spans?.overflows)
    }

    static func spanExport(_ export: SpanExportMetrics?, _ report: inout PrometheusWriter) {
        report.counter(
            "trace_spans_exported_total",
            "Trace spans of this node that the OTLP collector has accepted.", export?.exported)
        report.counter(
            "trace_spans_dropped_total",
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
            "trace_export_failures_total",
            "Failed requests with this node's trace spans to the OTLP collector, including those "
                + "that were retried.",
            export?.failedRequests)
        report.gauge(
            "trace_queued_spans",
            "Trace spans of this node that wait for export to the OTLP collector or are being "
                + "sent.",
            export?.queued)
    }
}
