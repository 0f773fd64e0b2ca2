import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

extension HTTPRoute {
    /// The probes and the metrics. They ignore the query, to which monitoring tools may add.
    static let monitoring: [HTTPRoute] = [
        HTTPRoute(
            method: "GET", path: "/livez", name: "getLiveness",
            summary: "Check that the process responds", permission: .open, checksQuery: false,
            responses: [OpenAPIResponse(200, "The process responds.", content: plainText)],
            handler: { _ in MonitoringHandler.liveness }),
        HTTPRoute(
            method: "GET", path: "/readyz", name: "getReadiness",
            summary: "Check that the node can serve requests", permission: .open,
            checksQuery: false,
            responses: [
                OpenAPIResponse(200, "The node is ready.", content: plainText),
                .problem(503, "The node is not ready."),
            ], handler: { _ in MonitoringHandler.readiness }),
        HTTPRoute(
            method: "GET", path: "/metrics", name: "getMetrics",
            summary: "Get the metrics of this node", permission: .operation(.statistics),
            checksQuery: false,
            responses: [OpenAPIResponse(200, "The Prometheus text format.", content: plainText)],
            handler: { _ in MonitoringHandler.metrics }),
    ]

    private static let plainText = ["text/plain": OpenAPISchema.string]
}

private enum MonitoringHandler: HTTPHandler {
    case liveness, readiness, metrics

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        let text =
            switch self {
            case .liveness: "ok\n"
            case .readiness: try Self.readiness(of: call.node)
            case .metrics: PrometheusRenderer.text(call.node)
            }
        let type = "text/plain; \(self == .metrics ? "version=0.0.4; " : "")charset=utf-8"
        call.respond(200, headers: [.contentType(type)], body: Array(text.utf8), &output)
    }

    private static func readiness(of node: Node) throws(HTTPProblem) -> String {
        // The probe needs no credentials, so a closed node does not name members or problems.
        let isOpen = node.allowsAnonymousClients
        if let reason = node.notReadyReason {
            throw HTTPProblem(.notApplied(.notReady, isOpen ? reason : "the node is not ready"))
        }
        guard isOpen, let problem = node.problem else { return "ok\n" }
        return "ok, but \(problem)\n"
    }
}
