package import GrepvineDistCore
package import GrepvineEngine
import GrepvineNodeCore
package import GrepvineTransport

/// An RPC connection that this node opened to a peer, which serves it with an `RPCSession`. After
/// the handshake it carries frames in one direction only; the peer replies over its own outbound
/// connection.
package struct OutboundPeerSession {
    package enum State: Hashable, Sendable {
        case handshake
        case up
        case closing
    }

    package let peer: NodeID
    package private(set) var state = State.handshake
    private let decoder = FrameDecoder(limit: 1 << 20)

    package init(peer: NodeID) { self.peer = peer }

    /// Writes the hello frame. Call this once the connection is established.
    package func sendHello(node: Node, output: inout IOBuffer) {
        let header = FrameHeader(
            kind: FrameKind.hello.rawValue, requestID: 1, epoch: node.topology?.epoch ?? 0)
        output.appendFrame(header, body: node.hello().encoded())
    }

    package mutating func receive(_ input: inout IOBuffer, node: Node) {
        guard state == .handshake else { return input.removeAll() }
        let outcome = decoder.decode(UnsafeRawBufferPointer(input.readable))
        if case .invalid = outcome { state = .closing }
        guard case .frame(let header, let body, let length) = outcome else { return }
        switch FrameKind(rawValue: header.kind) {
        case .welcome: handleWelcome(body, node: node)
        case .rejected:
            if let refused = try? GrepvineError(decoding: body) {
                node.handshakeRejected(by: peer, refused)
            }
            state = .closing
        default: state = .closing
        }
        input.consume(length)
    }

    /// Completes the handshake if the remote node has the expected ID, and closes the connection
    /// otherwise.
    private mutating func handleWelcome(_ body: UnsafeRawBufferPointer, node: Node) {
        guard let welcome = try? HandshakeWelcome(decoding: body), welcome.node == peer else {
            state = .closing
            return
        }
        state = .up
        node.handle(.linkUp(peer), at: node.now)
    }
}
