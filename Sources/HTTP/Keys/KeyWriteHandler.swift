import GrepvineDataTypes
import GrepvineDistCore
import GrepvineDocuments
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// The handler of PUT, PATCH and DELETE for one key. A patch or a request with a precondition
/// becomes an atomic command (rule C1), and any other an ordinary write.
struct KeyWriteHandler: HTTPHandler {
    private var request: KeyRequest
    private let isDelete: Bool
    private let isPatch: Bool
    private var requestedExpiration: GrepvineExpiration?
    private var requestedType: GrepvineContentType?
    private var expiration = GrepvineExpiration.never
    /// Whether an edit is reading the old value, whose type decides how the new one is checked.
    private var isReading = false
    /// Whether a schema has changed the body. An entity tag would then tell the sender that its
    /// copy is current (RFC 9110 §9.3.4).
    private var isBodyChanged = false

    static let patchType = "application/merge-patch+json"

    private var isConditional: Bool { isPatch || !request.precondition.isEmpty }
    /// Whether the request changes an existing value, whose type and expiry then stay by default.
    private var isEdit: Bool { request.precondition.required != nil }

    init(_ call: HTTPCall) throws(HTTPProblem) {
        request = try KeyRequest(call)
        isDelete = call.request.method == "DELETE"
        isPatch = call.request.method == "PATCH"
    }

    mutating func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        // The outcome of a precondition reveals the version.
        let access: KeyAccess = isConditional ? .readWrite : .write
        let rule = isPatch ? CommandDefinition.rule(of: "json.merge") : isDelete ? .delete : .set
        try call.authorize(Operation(rule, keys: [(request.key.bytes, access)]))
        if isConditional, request.level == .all {
            throw .badRequest("a quorum decides a conditional write or patch, so it cannot use ALL")
        }
        guard !isDelete else { return }
        call.bodyLimit = call.node.limits.maxValueSize
        guard !isPatch else { return try Self.checkPatch(call.request) }
        guard call.request.header("content-range") == nil else {
            throw .badRequest("a PUT replaces the whole value, so it cannot have a Content-Range")
        }
        let header = try Self.expiration(call.request.header(KeyRequest.ttlHeader))
        requestedExpiration = try Self.expiration(call.text("ttl")) ?? header
        requestedType = call.request.header("content-type").flatMap(
            GrepvineContentType.init(mediaType:))
    }

    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        let key = request.key
        let level = request.level
        guard !isDelete else {
            call.submit(isConditional ? conditional(AtomicCommand("del")) : .delete(key, level))
            return
        }
        guard !isPatch else {
            let merge = AtomicCommand([Array("json.merge".utf8), Array("$".utf8), call.body])
            call.submit(conditional(merge))
            return
        }
        guard isEdit, requestedType == nil else { return try write(over: nil, &call) }
        isReading = true
        call.submit(.get(key, .quorum, mode: .header))
    }

    private mutating func write(over old: StoredEntry?, _ call: inout HTTPCall)
        throws(HTTPProblem)
    {
        // The node may have joined the cluster, and received its rules, since the request began.
        let key = request.key
        let rules = call.node.prefixRules
        let plan = DocumentPlan(
            type: requestedType, expiration: requestedExpiration,
            inheritedType: old?.contentType ?? .bytes, isEdit: isEdit,
            rule: (rules.ttl(for: key.bytes), rules.schema(for: key.bytes)))
        var value = call.body
        do throws(SchemaViolation) {
            if let changed = try plan.check(value) {
                isBodyChanged = changed != value
                value = changed
            }
        } catch {
            throw HTTPProblem(422, error.code, error.reason + "; nothing was written")
        }
        if let failure = call.node.sizeFailure(ofValue: value.count) {
            throw HTTPProblem(failure)
        }
        expiration = plan.expiration
        call.submit(
            isConditional
                ? conditional(AtomicCommand(setting: value, plan.type, expiration))
                : .set(key, value: value, plan.type, expiration, request.level))
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        if isReading {
            isReading = false
            guard case .entry(let old) = response else {
                throw HTTPProblem(GrepvineError(unexpected: response).with(.notApplied))
            }
            guard request.precondition.holds(for: old?.version, hasValue: old != nil) else {
                throw unmetPrecondition(call.node)
            }
            return try write(over: old, &call)
        }
        let (version, existed) = try result(of: response, call.node)
        request.session.record(version, of: request.key)
        var headers = [HTTPHeader(KeyRequest.sessionHeader, request.session.text)]
        guard !isDelete else {
            headers += request.missingReplicas(call.node)
            guard existed else { throw request.notFound(headers) }
            return call.respond(204, headers: headers, &output)
        }
        if !isBodyChanged { headers.append(.entityTag(version)) }
        headers += request.missingReplicas(call.node)
        if case .after(let time) = expiration { headers.append(.timeToLive(time)) }
        call.respond(existed ? 204 : 201, headers: headers, &output)
    }

    /// Returns the version that was written, and whether the key may have had a value before.
    private func result(of response: Response, _ node: Node) throws(HTTPProblem)
        -> (version: GrepvineVersion, existed: Bool)
    {
        switch response {
        case .written(let receipt): return (receipt.version, receipt.existed)
        case .atomic(.null, _) where request.precondition.isEmpty:
            throw request.notFound(request.missingReplicas(node))
        case .atomic(.null, _): throw unmetPrecondition(node)
        case .atomic(.array(let replies), let version):
            if case .error(let text, let code)? = replies.last {
                throw isPatch ? Self.patchProblem(text, code) : .badRequest(text)
            }
            return (version, replies.first == .integer(1))
        default: throw HTTPProblem(unexpected: response)
        }
    }

    private func unmetPrecondition(_ node: Node) -> HTTPProblem {
        request.preconditionFailed(
            "the key does not meet the precondition; nothing was written",
            request.missingReplicas(node))
    }

    /// Returns the request that runs `command` if the precondition holds. Its first reply says
    /// whether the key had a value.
    private func conditional(_ command: AtomicCommand) -> Request {
        let commands = [AtomicCommand("exists"), command]
        var precondition = request.precondition
        // A patch of an expired or evicted key must not leave a part of a document.
        if isPatch, precondition.required == nil { precondition.required = .any }
        return .atomic(request.key, AtomicCommand(batching: commands, if: .meets(precondition)))
    }

    private static func checkPatch(_ request: HTTPRequest) throws(HTTPProblem) {
        let type = request.header("content-type")?.prefix { $0 != ";" && $0 != " " }.lowercased()
        guard type == patchType || type == "application/json" else {
            throw HTTPProblem(
                415, "unsupported-media-type", "the body must be \(patchType)",
                headers: [HTTPHeader("accept-patch", patchType)])
        }
        guard request.header(KeyRequest.ttlHeader) == nil else {
            throw .badRequest("a PATCH keeps the expiry, so it cannot have a lifetime")
        }
    }

    /// Translates an error of JSON.MERGE. The detail leaves out the codes that begin the text.
    private static func patchProblem(_ text: String, _ code: CommandReply.ErrorCode) -> HTTPProblem
    {
        let detail = String(text.drop { $0 != " " }.dropFirst())
        switch code {
        case .wrongType: return HTTPProblem(409, "wrong-type", detail)
        case .tooLarge: return HTTPProblem(413, "too-large", detail)
        case .invalidJSON, .schemaViolation:
            let kind: SchemaViolation.Kind = code == .invalidJSON ? .invalidJSON : .schema
            let reason = detail.dropFirst("\(kind.rawValue): ".count)
            return HTTPProblem(422, kind.rawValue, reason + "; nothing was written")
        case .other, .notInteger, .needsTransaction: return .badRequest(detail)
        }
    }

    private static func expiration(_ text: String?) throws(HTTPProblem) -> GrepvineExpiration? {
        guard let text else { return nil }
        if text == "keep" { return .keep }
        guard let lifetime = PrefixRule.Lifetime(text) else {
            throw .badRequest(
                "the lifetime must be never, keep, or a duration with a unit, such as 90s or 7d,"
                    + " from 1ms to 100 years")
        }
        return lifetime.expiration
    }
}
