import GrepvineDistCore
import GrepvineReplication

extension PrometheusRenderer {
    static func operations(_ metrics: OperationMetrics, _ report: inout PrometheusWriter) {
        func labels(_ series: OperationMetrics.Series) -> PrometheusWriter.Labels {
            [("frontend", series.frontend.label), ("operation", series.operation)]
        }
        report.histogram(
            "request_duration_seconds",
            "Time from reading a client's request to writing its reply, by front end and "
                + "operation. Blocking commands, long polls and greps are not timed.",
            metrics.series.filter { $0.latency.count > 0 }.map { (labels($0), $0.latency) })
        report.header(
            "operations_total", "counter",
            "Client requests that this node answered, by front end and operation, including "
                + "failed requests and those that are not timed.")
        for series in metrics.series {
            report.sample("operations_total", labels(series), "\(series.count)")
        }
        report.header(
            "request_errors_total", "counter",
            "Error replies to clients, by front end and error code. The codes unavailable, "
                + "timed-out, overloaded and not-ready indicate a fault of the cluster.")
        for (frontend, code, count) in metrics.errorCounts {
            report.sample(
                "request_errors_total", [("frontend", frontend.label), ("code", code)], "\(count)")
        }
    }

    static func http(_ metrics: HTTPMetrics, _ report: inout PrometheusWriter) {
        report.header(
            "http_responses_total", "counter",
            "HTTP requests that have ended, by route and status. 499 means that the connection"
                + " closed before the response.")
        for (route, counts) in metrics.responses.sorted(by: { $0.key < $1.key }) {
            for (status, count) in counts.sorted(by: { $0.key < $1.key }) {
                report.text +=
                    "grepvine_http_responses_total{route=\"\(route)\",status=\"\(status)\"}"
                    + " \(count)\n"
            }
        }
        report.gauge(
            "http_buffered_body_bytes", "Bytes of HTTP request bodies that are held in memory.",
            metrics.bufferedBytes)
    }

    static func httpKeys(_ metrics: HTTPKeyMetrics, _ report: inout PrometheusWriter) {
        report.counter(
            "http_key_requests_total", "Requests to /v1/keys, by outcome.", by: "outcome",
            HTTPKeyMetrics.Outcome.allCases.map { ($0.rawValue, metrics[$0]) })
        report.counter(
            "http_key_degraded_replies_total",
            "Replies of /v1/keys for a key of which a replica was unreachable.",
            metrics.degradedReplies)
    }

    static func mcp(_ metrics: MCPMetrics, _ report: inout PrometheusWriter) {
        let name = "mcp_tool_calls_total"
        report.header(
            name, "counter",
            "MCP tool calls that this node answered over HTTP, by tool and outcome: ok, error, or"
                + " partial if the data of some partitions was missing.")
        for (tool, counts) in metrics.calls.sorted(by: { $0.key < $1.key }) {
            for outcome in MCPMetrics.Outcome.allCases {
                let labels = [(name: "tool", value: tool), ("outcome", outcome.rawValue)]
                report.sample(name, labels, "\(counts[outcome, default: 0])")
            }
        }
    }

    static func tls(_ tls: TLSMetrics, _ report: inout PrometheusWriter) {
        report.gauge(
            "tls_certificate_expiry_time_seconds",
            "When this node's certificate or one of its issuers expires, in Unix epoch seconds.",
            Int(tls.expiry))
        report.gauge(
            "tls_files_usable",
            "0 while this node's certificate files have changed and cannot be loaded, else 1.",
            tls.areFilesUsable ? 1 : 0)
        report.counter(
            "tls_reloads_total", "Times this node loaded changed certificate files.", tls.reloads)
        report.counter(
            "tls_failures_total",
            "Connections of this node that ended with a TLS error, a handshake timeout, or "
                + "plaintext where TLS is required.",
            tls.failures)
    }
}
