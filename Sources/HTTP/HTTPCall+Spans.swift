import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// The span of an HTTP request, named by OpenTelemetry's conventions for HTTP servers. It has no
/// `url.path`, because a path can hold a key.
extension HTTPCall {
    /// Starts the span if the request is sampled. The caller must have been authenticated, so that
    /// unauthenticated clients cannot use up the rate limit.
    mutating func beginSpan(for route: HTTPRoute, isEncrypted: Bool, _ node: inout Node) {
        guard node.context.spans.isEnabled,
            !HTTPRoute.monitoring.contains(where: { $0.name == route.name })
        else { return }
        // Several headers are as invalid as the list that a proxy could make of them.
        let headers = request.headers.filter { $0.name == "traceparent" }
        let parent = headers.count == 1 ? TraceParent(headers[0].value) : nil
        guard parent?.isSampled ?? node.context.isSampleDue() else { return }
        let method = request.isHead ? "HEAD" : route.method
        span = node.context.beginRequestSpan(
            "\(method) \(route.path)", remote: parent?.context, session: caller.session,
            numbers: lastNumber + 1..<UInt64.max)
        span?.set("http.request.method", method)
        span?.set("http.route", route.path)
        span?.set("url.scheme", isEncrypted ? "https" : "http")
    }

    /// Ends the span. A response with a status below 500 is not a server error.
    func endSpan(problem: HTTPProblem?) {
        guard let span else { return }
        if let status { span.set("http.response.status_code", status) }
        if let problem, !isFinished || problem.status >= 500 { span.fail(problem.code) }
        if let status, status >= 500 { span.fail("\(status)") }
        span.end()
    }
}
