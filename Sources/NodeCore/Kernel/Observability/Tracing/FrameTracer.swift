import GrepvineDistCore
import GrepvineTransport

/// Gives the frames for one peer the context of the node's current span, and starts the client
/// spans of those that are requests.
struct FrameTracer {
    let span: OpenSpan
    let recorder: SpanRecorder
    let peer: NodeID
    let name: String
    let address: GrepvineAddress
    /// The time after which a request without a deadline of its own has failed.
    let timeout: Duration

    /// Returns the header with its trace context.
    ///
    /// - Parameter number: The ID of the request, or of the first one in a batch.
    @inline(never)
    func stamp(_ header: FrameHeader, _ number: UInt64) -> FrameHeader {
        guard let kind = PeerMessageKind(rawValue: header.kind) else { return header }
        var header = header
        switch kind.traceRole {
        case .none: break
        case .reply: if kind.isBatchReply { header.trace = span.record.context }
        case .notice:
            guard recorder.isEnabled, span.admitDescendant() else { break }
            header.trace = span.successor.record.context
        case .request(let family, let method):
            let timeout = header.deadline == 0 ? timeout : .milliseconds(header.deadline)
            let call = call(CallID(family, number), method, timeout: timeout)
            header.trace = call?.record.context ?? .none
        }
        return header
    }

    /// Returns the span of a request. A retransmission continues the span of the first attempt.
    private func call(_ id: CallID, _ method: String, timeout: Duration) -> OpenSpan? {
        if let call = recorder.call(id, to: peer) {
            call.add(1, to: "grepvine.resend_count")
            return call
        }
        guard let call = recorder.begin(method, .client, under: span) else { return nil }
        recorder.register(call, as: .call(id, to: peer))
        call.deadline = min(call.deadline, recorder.now + timeout)
        call.setMethod(method)
        call.set("grepvine.peer", name)
        call.set("server.address", address.host)
        call.set("server.port", Int(address.port))
        return call
    }
}

extension OpenSpan {
    /// Sets the attributes of a request to a replica.
    func setMethod(_ method: String) {
        set("rpc.system.name", "grepvine")
        set("rpc.method", method)
    }
}
