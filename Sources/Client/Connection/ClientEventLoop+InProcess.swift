package import GrepvineDistCore
package import GrepvineTransport
import Synchronization

/// A node in the client's own process, which the client reaches without a socket
/// (docs/design/client.md).
package protocol InProcessNode: Sendable {
    /// Returns whether the node has this address.
    func isAt(_ address: Address) -> Bool

    /// Opens a connection, on which the usual handshake follows. `certificateName` is the common
    /// name of the client's certificate, if it has one.
    func connect(certificateName: String?) throws(Failure) -> (pipe: MemoryPipe, id: UInt64)

    /// Reads a key on the calling thread, with the rights of the connection `id`. Returns the
    /// entry and the cluster time, or nil if the read must be sent as a request.
    func read(_ key: Key, _ level: Consistency?, atLeast: Version?, on id: UInt64)
        -> (entry: Entry?, time: WallTime)?
}

extension ClientEventLoop {
    func connect(_ link: NodeLink, inProcess node: any InProcessNode) {
        do {
            let (pipe, id) = try node.connect(certificateName: tls?.certificateName)
            let connection = Connection(
                pipe, inputLimit: 2 * configuration.maxFrame,
                outputLimit: 4 * configuration.maxFrame)
            try poller.add(connection.descriptor, token: link.token, interest: .read)
            (link.connection, link.interest, link.state) = (connection, .read, .handshaking)
            inProcessConnection.store(id, ordering: .relaxed)
            sendHello(link, connection)
        } catch {
            fail(link, Self.unreachable(link, (error as? Failure)?.message ?? "\(error)"))
        }
    }

    /// Completes a read that the node in this process can serve at once, and returns whether it
    /// did. It runs on the caller's thread, before the call is submitted.
    func completeInProcess(_ call: PendingCall) -> Bool {
        guard let node = configuration.inProcessNode, case .owner = call.target,
            case .get(let key, let level, let atLeast) = call.request,
            let (entry, time) = node.read(
                key, level, atLeast: atLeast, on: inProcessConnection.load(ordering: .relaxed))
        else { return false }
        nearCache?.complete(call.request, response: .entry(entry))
        call.finish(with: PendingCall.Reply(result: .success(.entry(entry)), time: time))
        call.complete()
        return true
    }
}
