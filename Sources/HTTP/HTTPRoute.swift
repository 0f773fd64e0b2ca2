import GrepvineDistCore

/// One method on one path: its permission, its handler, and its description for OpenAPI.
struct HTTPRoute: Sendable {
    /// The check that precedes the handler (rule U1).
    enum Permission: Sendable {
        /// No credentials are needed.
        case open
        case operation(Operation)
        /// The caller must be authenticated, and the handler calls `HTTPCall.authorize`, because
        /// the operation depends on the request.
        case checkedByHandler
    }

    /// The way in which the handler gets the body. Limits are bytes after decompression.
    enum BodyMode: Sendable {
        /// A body is ignored.
        case none
        case buffered(limit: Int)
        case streamed(limit: Int)
    }

    /// The method. A route for GET also serves HEAD.
    let method: String
    /// The path, with at most one placeholder such as `{key}`. A placeholder other than `{id}`
    /// matches slashes too.
    let path: String
    /// The unique name of the route in metrics, logs and OpenAPI, such as `getKey`.
    let name: String
    let summary: String
    let permission: Permission
    var body = BodyMode.none
    /// The status for a malformed request. Log shippers repeat a request after 400, but not 422.
    var badRequestStatus = 400
    /// True for a route that changes nothing although its method, such as POST, allows it.
    var isReadOnly = false
    /// Whether the body and its end wait while the node has no capacity for more requests.
    var waitsForCapacity = false
    /// Whether the session refuses query parameters that are unknown or repeated.
    var checksQuery = true
    /// False for a route that is not part of the API.
    var isInOpenAPI = true
    var parameters: [OpenAPIParameter] = []
    /// The schema of the request body for each media type.
    var requestBody: [String: OpenAPISchema] = [:]
    /// False if the route also accepts an empty body.
    var isBodyRequired = true
    /// The responses of the handler. Problems that the session can cause are added to them.
    let responses: [OpenAPIResponse]
    let handler: @Sendable (HTTPCall) throws(HTTPProblem) -> any HTTPHandler

    static let table: [HTTPRoute] = [
        monitoring,
        keys,
        grep,
        changes,
        statistics,
        jobs,
        cluster,
        description,
        ingest,
        mcp,
        console,
    ].flatMap { $0 }

    /// Whether the route is open or for diagnosis, so that a starting node answers it at once.
    var describesNode: Bool {
        if case .open = permission { return true }
        return ["getMetrics", "getStatus", "getTopology"].contains(name)
    }

    var changesData: Bool { !isReadOnly && !["GET", "HEAD", "PROPFIND"].contains(method) }

    /// Returns the route for a request, and the value of its placeholder. Throws 404 for an unknown
    /// path and 405 for a method that is not allowed.
    static func matching(_ request: HTTPRequest, in table: [HTTPRoute]) throws(HTTPProblem)
        -> (route: HTTPRoute, argument: [UInt8])
    {
        let method = request.isHead ? "GET" : request.method
        for route in table where route.method == method {
            guard let encoded = route.argument(in: request.path) else { continue }
            guard let argument = percentDecoded(encoded) else {
                throw .badRequest("invalid percent-encoding in the path")
            }
            return (route, argument)
        }
        // PROPFIND applies only to folders.
        let others = table.filter { $0.argument(in: request.path) != nil }
            .filter { $0.method != "PROPFIND" || request.path.hasSuffix("/") }
        guard let path = others.first?.path else {
            var seen: Set<String> = []
            let paths = table.map(\.path).filter { seen.insert($0).inserted }
            throw .notFound(
                "unknown path \(request.path.prefix(256)); valid paths are "
                    + paths.joined(separator: ", "))
        }
        let methods = Set(others.flatMap { $0.method == "GET" ? ["GET", "HEAD"] : [$0.method] })
            .sorted().joined(separator: ", ")
        throw HTTPProblem(
            405, "method-not-allowed", "method not allowed; \(path) accepts \(methods)",
            headers: [HTTPHeader("allow", methods)])
    }

    func query(of request: HTTPRequest) throws(HTTPProblem) -> [HTTPParameter] {
        guard let given = request.parameters else {
            throw .badRequest("invalid percent-encoding in the query string")
        }
        guard checksQuery else { return given }
        let known = parameters.filter { $0.location == .query }
        var seen: Set<String> = []
        for parameter in given {
            let name = String(decoding: parameter.name.prefix(64), as: UTF8.self)
            guard let declared = known.first(where: { $0.name == name }) else {
                let names = known.map(\.name).joined(separator: ", ")
                throw .badRequest(
                    "unknown parameter '\(name)'; "
                        + (known.isEmpty ? "\(path) takes none" : "valid parameters are \(names)"))
            }
            guard seen.insert(name).inserted || declared.schema.isArray else {
                throw .badRequest("\(name) is specified more than once")
            }
        }
        return given
    }

    /// Refuses a change with a precondition that the route does not declare and would ignore.
    func checkPreconditions(of request: HTTPRequest) throws(HTTPProblem) {
        guard changesData else { return }
        // If-Match takes the place of If-Unmodified-Since (RFC 9110 §13.1.4).
        let required = request.header("if-match") == nil ? "if-unmodified-since" : "if-match"
        for header in request.headers {
            guard header.name == required || header.name == "if-none-match" else { continue }
            if parameters.contains(where: { $0.name.lowercased() == header.name }) { continue }
            throw .badRequest(
                "\(method) \(path) does not support the header \(header.name); nothing was changed")
        }
    }

    /// Returns the part of `target` that the placeholder stands for, which is empty if the route
    /// has none; nil if the path does not match.
    private func argument(in target: String) -> Substring.UTF8View? {
        let pattern = path.utf8
        let target = target[...].utf8
        guard let open = pattern.firstIndex(of: UInt8(ascii: "{")),
            let close = pattern.firstIndex(of: UInt8(ascii: "}"))
        else { return target.elementsEqual(pattern) ? target.prefix(0) : nil }
        let prefix = pattern[..<open]
        let suffix = pattern[close...].dropFirst()
        guard target.count > prefix.count + suffix.count, target.starts(with: prefix),
            target.suffix(suffix.count).elementsEqual(suffix)
        else { return nil }
        let argument = target.dropFirst(prefix.count).dropLast(suffix.count)
        let isOneSegment = pattern[open...close].elementsEqual("{id}".utf8)
        return isOneSegment && argument.contains(UInt8(ascii: "/")) ? nil : argument
    }
}
