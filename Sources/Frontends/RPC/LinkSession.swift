package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineTransport

/// An RPC connection that this node opened to a peer, which serves it with an `RPCSession`. After
/// the handshake it carries frames in one direction only; the peer replies over its own outbound
/// connection.
package struct LinkSession {
    package enum State: Hashable, Sendable {
        case greeting
        case up
        case over
    }

    package let peer: NodeID
    package private(set) var state = State.greeting
    private let decoder = FrameDecoder(limit: 1 << 20)

    package init(peer: NodeID) { self.peer = peer }

    /// Writes the hello frame. Call this once the connection is established.
    package func greet(node: borrowing Node, output: inout IOBuffer) {
        let header = FrameHeader(
            kind: FrameKind.hello.rawValue, requestID: 1, epoch: node.context.topology?.epoch ?? 0)
        output.appendFrame(header, body: node.context.hello().encoded())
    }

    package mutating func receive(_ input: inout IOBuffer, node: inout Node) {
        guard state == .greeting else { return input.removeAll() }
        guard case .frame(let header, let body, let length) = frame(in: input) else { return }
        switch FrameKind(rawValue: header.kind) {
        case .welcome: welcome(body, node: &node)
        case .refused:
            if let refused = try? Refused(decoding: body) {
                node.context.refused(by: peer, refused.failure)
            }
            state = .over
        default: state = .over
        }
        input.consume(length)
    }

    private mutating func frame(in input: borrowing IOBuffer) -> FrameOutcome {
        let outcome = decoder.decode(UnsafeRawBufferPointer(input.readable))
        if case .invalid = outcome { state = .over }
        return outcome
    }

    /// Completes the handshake if the remote node has the expected ID, and closes the connection
    /// otherwise.
    private mutating func welcome(_ body: UnsafeRawBufferPointer, node: inout Node) {
        guard let welcome = try? Welcome(decoding: body), welcome.node == peer else {
            state = .over
            return
        }
        state = .up
        node.handle(.linkUp(peer, protocolVersion: welcome.protocolVersion), at: node.now)
    }
}
