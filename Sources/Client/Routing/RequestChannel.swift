package import GrepvineDistCore

/// A sequence of untyped requests, for a state machine that also runs inside a node. Each request
/// goes to an owner of its key, to the connection of the open stream, or else to any node.
package struct RequestChannel: Sendable {
    private let client: GrepvineClient
    /// The request that closes the open stream, and the token of its connection.
    private var stream: (cancel: Request, connection: UInt64)?

    package init(_ client: GrepvineClient) { self.client = client }

    /// Sends a request and returns the response, which is a failure if the call fails.
    package mutating func send(_ request: Request) async -> Response {
        let (target, timeout) = route(request)
        do {
            let reply = try await client.reply(to: request, from: target, timeout: timeout)
            let response = try reply.response()
            stream = response.cancellation.map { ($0, reply.connection) }
            if case .changesCancel = request { stream = nil }
            return response
        } catch {
            close()
            return .failure(GrepvineError(callError: error))
        }
    }

    /// Closes the open stream, without waiting for the node.
    package mutating func close() {
        guard let (cancel, connection) = stream.take() else { return }
        client.sendAndForget(cancel, on: connection)
    }

    private func route(_ request: Request) -> (PendingCall.Target, timeout: Duration?) {
        let streamTimeout = client.configuration.grepTimeout
        switch request {
        case .get(let key, _, _, _), .set(let key, _, _, _, _, _), .delete(let key, _, _, _),
            .atomic(let key, _), .prefixRule(let key):
            return (.owner(Partition(of: key)), nil)
        case .grepNext, .grepCancel, .changesNext, .changesCancel:
            return (.connection(stream?.connection ?? 0), streamTimeout)
        case .grep, .changes: return (.anyNode(first: nil), streamTimeout)
        default: return (.anyNode(first: nil), nil)
        }
    }
}

extension Response {
    /// The request that closes the stream which this response leaves open, if there is one.
    var cancellation: Request? {
        switch self {
        case .hits(let batch) where batch.summary == nil: .grepCancel(stream: batch.stream)
        case .changes(let batch): .changesCancel(stream: batch.stream)
        default: nil
        }
    }
}
