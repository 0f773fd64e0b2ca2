import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// The parts that all requests for one key have in common.
struct KeyRequest {
    let key: GrepvineKey
    /// The requested consistency level; nil for the node's default.
    let level: GrepvineConsistency?
    let precondition: VersionPrecondition
    var session: SessionToken

    static let sessionHeader = "grepvine-session"
    static let ttlHeader = "grepvine-ttl"
    static let missingHeader = "grepvine-replicas-missing"
    static let staleHeader = "grepvine-may-be-stale"

    init(_ call: HTTPCall) throws(HTTPProblem) {
        key = GrepvineKey(call.pathArgument)
        level = try call.consistency()
        precondition = VersionPrecondition(
            required: try Self.selection("if-match", acceptsWeak: false, call),
            excluded: try Self.selection("if-none-match", acceptsWeak: true, call))
        let token = call.request.header(Self.sessionHeader) ?? ""
        guard let session = token.isEmpty ? SessionToken() : SessionToken(token) else {
            throw .badRequest("the Grepvine-Session header is not a session token")
        }
        self.session = session
    }

    func owners(_ node: Node) -> [NodeID] {
        node.topology?.establishedOwners(of: Partition(of: key)) ?? []
    }

    /// Returns the header that reports unreachable replicas, if there are any.
    func missingReplicas(_ node: Node) -> [HTTPHeader] {
        let missing = owners(node).count { !node.isReachable($0) }
        guard missing > 0 else { return [] }
        return [HTTPHeader(Self.missingHeader, "\(missing)")]
    }

    func notFound(_ headers: [HTTPHeader]) -> HTTPProblem {
        .notFound("the key does not exist", headers: headers)
    }

    func preconditionFailed(_ detail: String, _ headers: [HTTPHeader]) -> HTTPProblem {
        HTTPProblem(412, "precondition-failed", detail, headers: headers)
    }

    private static func selection(_ name: String, acceptsWeak: Bool, _ call: HTTPCall)
        throws(HTTPProblem) -> VersionPrecondition.Selection?
    {
        let values = call.request.headers.filter { $0.name == name }.map(\.value)
        guard !values.isEmpty else { return nil }
        guard
            let tags = EntityTags.selection(values.joined(separator: ","), acceptsWeak: acceptsWeak)
        else { throw .badRequest("\(name) must be * or a list of entity tags in double quotes") }
        return tags
    }
}

extension HTTPHeader {
    static func entityTag(_ version: GrepvineVersion) -> HTTPHeader {
        HTTPHeader("etag", EntityTags.tag(of: version))
    }

    /// The remaining lifetime of a value, in a form that a PUT accepts.
    static func timeToLive(_ time: Duration) -> HTTPHeader {
        HTTPHeader(KeyRequest.ttlHeader, "\(max(1, time.wholeMilliseconds))ms")
    }
}
