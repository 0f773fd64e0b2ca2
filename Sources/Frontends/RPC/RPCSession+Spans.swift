import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// The spans of a Swift client's requests.
extension RPCSession {
    /// Returns whether a client's frame has a sampled context, or is selected by the node.
    @inline(__always)
    func isSampled(_ header: FrameHeader, node: inout Node) -> Bool {
        header.trace.span != 0 || node.context.isSampleDue()
    }

    /// Starts the span of a request. Returns nil if the request is not traced after all.
    @inline(never)
    func beginSpan(of request: Request, _ header: FrameHeader, node: inout Node) -> OpenSpan? {
        let (remote, number) = (header.trace.ifValid, header.requestID)
        guard number < .max, let name = request.spanName(hasParent: remote != nil) else {
            return nil
        }
        let span = node.context.beginRequestSpan(
            name, remote: remote, session: id, numbers: number..<number + 1)
        span?.setOperation(name, protocol: "grepvine")
        return span
    }
}

extension Request {
    /// The name of the request's span, which is that of the Redis command if there is one. Nil for
    /// a request that is not traced.
    fileprivate func spanName(hasParent: Bool) -> String? {
        switch self {
        case .get, .trackedGet: "GET"
        case .set: "SET"
        case .delete: "DEL"
        case .expire: "EXPIRE"
        case .flush: "FLUSHALL"
        case .grep: "GREP"
        case .grepNext: hasParent ? "GREP NEXT" : nil
        case .changes: "CHANGES"
        case .statistics: "STATS"
        case .ingest: "INGEST"
        // The client chooses the name, so only known ones are recorded.
        case .atomic(_, let command):
            command.arguments.first.flatMap { RESPCommandSpec.named($0) }?.name.uppercased()
                ?? "ATOMIC"
        default: nil
        }
    }
}

extension Response {
    /// The `error.type` of the span that ends with this response; nil if it has not failed.
    var errorType: String? {
        switch self {
        case .failure(let failure): failure.code.rawValue
        case .ingested(let result): result.failure?.code.rawValue
        case .atomic(.error(let text, _), _):
            ErrorReply.code(ofPrefix: String(text.prefix(16).prefix { $0 != " " }))
        default: nil
        }
    }
}
