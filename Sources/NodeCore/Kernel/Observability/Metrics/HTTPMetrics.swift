import GrepvineDistCore

/// The outcome of one HTTP request, for the metrics and the log.
package struct HTTPRequestRecord {
    let id: String
    let status: Int
    let address: String
    package var method: String?
    /// The name of the route. Paths and queries are not recorded: they hold keys and patterns.
    package var route: String?
    package var user: String?
    /// The code of the problem, if there was one.
    package var code: String?
    package var elapsed = Duration.zero
    /// Whether the request is a probe or a scrape, which is logged only if it is refused.
    package var isRoutine = false
    package var span: OpenSpan?

    package init(id: String, status: Int, address: String) {
        self.id = id
        self.status = status
        self.address = address
    }
}

/// Counters of the HTTP front end.
package struct HTTPMetrics: Sendable {
    /// The bytes of request bodies that are held in memory.
    package var bufferedBytes = 0
    /// The number of responses by route name and status.
    package fileprivate(set) var responses: [String: [Int: UInt64]] = [:]
    /// Separate limits, so that successful requests do not displace failures from the log.
    fileprivate var loggedSuccesses = LogAllowance()
    fileprivate var loggedFailures = LogAllowance()
}

/// A limit on log lines per second.
private struct LogAllowance {
    private static let linesPerSecond = 20

    private var renewal: Instant?
    private var remaining = 0
    private var suppressed = 0

    /// Returns the number of lines suppressed since the previous one, or nil to suppress this one.
    mutating func admit(now: Instant) -> Int? {
        if renewal.map({ $0 <= now }) ?? true {
            renewal = now + .seconds(1)
            remaining = Self.linesPerSecond
        }
        guard remaining > 0 else {
            suppressed += 1
            return nil
        }
        defer {
            remaining -= 1
            suppressed = 0
        }
        return suppressed
    }
}

extension NodeContext {
    /// Counts an HTTP request and logs it, unless too many were logged in this second.
    package func record(_ request: HTTPRequestRecord) {
        metrics.http.responses[request.route ?? "none", default: [:]][
            request.status, default: 0] += 1
        // A log shipper with a wrong URL or protocol reaches no route.
        let isUpload = request.method == "POST" || request.method == "PUT"
        if isUpload, request.status >= 400, request.status != 499,
            (request.route ?? "ingest") == "ingest"
        {
            metrics.ingest.refusedRequests += 1
        }
        guard !request.isRoutine || (400..<500).contains(request.status) else { return }
        let instant = now.instant
        let suppressed =
            request.status < 400 || request.status == 404
            ? metrics.http.loggedSuccesses.admit(now: instant)
            : metrics.http.loggedFailures.admit(now: instant)
        guard let suppressed else { return }
        let fields: KeyValuePairs<String, LogValue?> = [
            "id": .text(request.id), "method": request.method.map(LogValue.text),
            "route": request.route.map(LogValue.text), "status": .count(request.status),
            "code": request.code.map(LogValue.text), "user": request.user.map(LogValue.text),
            "address": .text(request.address), "elapsed": .duration(request.elapsed),
            "suppressed": suppressed > 0 ? .count(suppressed) : nil,
        ]
        var event = LogEvent(.info, "http-request", [:])
        for (name, value) in fields { event.add(name, value) }
        perform(.log(event.traced(by: request.span)))
    }
}
