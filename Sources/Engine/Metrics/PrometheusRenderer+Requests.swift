import GrepvineDistCore
import GrepvineNodeCore

extension PrometheusRenderer {
    static func operations(_ metrics: OperationMetrics, _ report: inout PrometheusWriter) {
        let labels = ["frontend", "operation"]
        let series = metrics.series.map { ([$0.frontend.label, $0.operation], $0) }
        report.histogram(
            "request_duration_seconds",
            "Time from reading a client's request to writing its reply, by front end and "
                + "operation. Blocking commands, long polls and greps are not timed.",
            by: labels, series.filter { $1.latency.count > 0 }.map { ($0, $1.latency) })
        report.add(
            .counter, "operations_total",
            "Client requests that this node answered, by front end and operation, including "
                + "failed requests and those that are not timed.",
            by: labels, series.map { ($0, $1.count) })
        report.add(
            .counter, "request_errors_total",
            "Error replies to clients, by front end and error code. The codes unavailable, "
                + "timed-out, overloaded and not-ready indicate a fault of the cluster.",
            by: ["frontend", "code"], metrics.errorCounts.map { ([$0.label, $1], $2) })
    }

    static func http(_ metrics: NodeMetrics, _ report: inout PrometheusWriter) {
        report.add(
            .counter, "http_responses_total",
            "HTTP requests that have ended, by route and status. 499 means that the connection"
                + " closed before the response.",
            by: ["route", "status"],
            metrics.http.responses.sorted { $0.key < $1.key }.flatMap { route, counts in
                counts.sorted { $0.key < $1.key }.map { ([route, "\($0)"], $1) }
            })
        report.add(
            .counter, "mcp_tool_calls_total",
            "MCP tool calls that this node answered over HTTP, by tool and outcome: ok, error, or"
                + " partial if the data of some partitions was missing.",
            by: ["tool", "outcome"],
            metrics.mcp.calls.sorted { $0.key < $1.key }.flatMap { tool, counts in
                MCPMetrics.Outcome.allCases.map { ([tool, $0.rawValue], counts[$0, default: 0]) }
            })
    }

    static func tls(_ tls: TLSMetrics?, _ report: inout PrometheusWriter) {
        report.gauge(
            "tls_certificate_expiry_time_seconds",
            "When this node's certificate or one of its issuers expires, in Unix epoch seconds.",
            tls.map { Int($0.expiry) })
        report.gauge(
            "tls_files_usable",
            "0 while this node's certificate files have changed and cannot be loaded, else 1.",
            tls.map { $0.areFilesUsable ? 1 : 0 })
        report.counter(
            "tls_failures_total",
            "Connections of this node that ended with a TLS error, a handshake timeout, or "
                + "plaintext where TLS is required.",
            tls?.failures)
    }
}
