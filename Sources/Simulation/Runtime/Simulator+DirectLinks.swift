import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineTransport

/// Simulates the connections between the owners and the clients that coordinate. A client's frames
/// suffer the same network faults as those of the machine on which it runs.
extension Simulator {
    func dispatch(_ event: DirectClientEvent) {
        switch event {
        case .request(let bytes, let call, let machine, let boot):
            serve(bytes, call: call, at: machines[machine], boot: boot)
        case .reply(let bytes?, let call, let owner): receive(bytes, fromOwner: owner, call: call)
        case .reply(nil, let call, let owner): handleDisconnect(from: owner, call: call)
        case .ownerTimeout(let call): handleOwnerTimeout(call: call)
        }
    }

    func send(_ bytes: [UInt8], toOwner owner: Int, call: Int) {
        let event = DirectClientEvent.request(
            bytes, call: call, machine: owner, boot: machines[owner].boot)
        transmit(event, call: call, owner: owner)
    }

    /// Delivers the event at most once, and in order with the connection's earlier events.
    private func transmit(_ event: DirectClientEvent, call: Int, owner: Int) {
        let home = calls[call].machine
        let (source, target) = event.machine == nil ? (owner, home) : (home, owner)
        guard let client = directClients[calls[call].client],
            let copy = network.copies(from: source, to: target).first
        else { return }
        let arrival = max(now + copy.delay, client.lastArrivals[owner, default: 0] + 1)
        client.lastArrivals[owner] = arrival
        queue.add(.direct(event), at: arrival)
    }

    private func serve(_ bytes: [UInt8], call: Int, at machine: SimulatedMachine, boot: Int) {
        let owner = machine.index
        guard boot == machine.boot, let process = machine.process else {
            return transmit(.reply(nil, call: call, from: owner), call: call, owner: owner)
        }
        trace.fold(frames: bytes)
        process.node.now = moment(machine)
        let client = calls[call].client
        var session = process.directSessions[client] ?? connect(client, to: process)
        var input = IOBuffer()
        var output = IOBuffer()
        input.append(bytes)
        session.receive(&input, node: &process.node, output: &output, canDefer: false)
        let now = process.node.now.instant
        session.answered.record(in: &process.node.metrics.operations, at: now)
        process.directSessions[client] = session.state == .client ? session : nil
        drainEffects(machine)
        // The node stops without replying if it cannot persist a write.
        let reply = session.state == .client && machine.process != nil ? output.bytes : nil
        transmit(.reply(reply, call: call, from: owner), call: call, owner: owner)
    }

    /// Returns the node's end of a new connection, after the client's handshake.
    private func connect(_ client: Int, to process: SimulatedProcess) -> RPCSession {
        lastSessionID += 1
        var session = RPCSession(id: lastSessionID, address: "c\(client)")
        var input = IOBuffer()
        var output = IOBuffer()
        let hello = HandshakeHello(role: .client, cluster: "", name: "c\(client)")
        input.appendFrame(
            FrameHeader(kind: FrameKind.hello.rawValue, requestID: 0), body: hello.encoded())
        session.receive(&input, node: &process.node, output: &output)
        return session
    }

    private func receive(_ bytes: [UInt8], fromOwner owner: Int, call: Int) {
        // A report of a missed write has no reply.
        guard !bytes.isEmpty else { return }
        let isValid = bytes.withUnsafeBytes { bytes in
            guard case .frame(let header, let body, bytes.count) = FrameDecoder().decode(bytes)
            else { return false }
            return handleOwnerFrame(header, body, from: owner, call: call)
        }
        if !isValid { violations.append("call \(call): n\(owner) sent an invalid reply") }
    }
}
