import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineTransport

/// Simulates the server's connections between peers, using the production sessions at both ends.
extension Simulator {
    func updatePeers(
        _ peers: [PeerEndpoint], _ machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        let ids = Set(peers.map(\.id))
        for (id, link) in process.links.sorted(by: { $0.key < $1.key }) where !ids.contains(id) {
            process.links[id] = nil
            if let connection = link.connection { abandon(connection) }
        }
        for peer in peers where process.links[peer.id]?.address != peer.address {
            if let connection = process.links[peer.id]?.connection { abandon(connection) }
            process.links[peer.id] = SimulatedProcess.Link(address: peer.address)
            scheduleConnect(peer.id, machine, process, after: 0)
        }
    }

    private func abandon(_ connection: SimulatedConnection) {
        connection.isCallerOpen = false
        queue.add(.closedAtCallee(connection), at: max(now, connection.lastArrival) + 1000)
    }

    private func scheduleConnect(
        _ peer: NodeID, _ machine: SimulatedMachine, _ process: SimulatedProcess, after delay: Int64
    ) {
        guard process.links[peer]?.isConnectScheduled == false else { return }
        process.links[peer]?.isConnectScheduled = true
        queue.add(.connect(machine: machine.index, boot: machine.boot, peer: peer), at: now + delay)
    }

    func connect(_ index: Int, boot: Int, _ peer: NodeID) {
        let machine = machines[index]
        guard boot == machine.boot, let process = machine.process,
            let link = process.links[peer], let target = addresses.firstIndex(of: link.address)
        else { return }
        process.links[peer]?.isConnectScheduled = false
        guard link.connection == nil else { return }
        // A lost SYN is detected only after a timeout, but a closed port is detected immediately.
        if network.isBlocked(from: index, to: target) || network.isBlocked(from: target, to: index)
        {
            return handleLinkFailure(peer, machine, process, after: 1_000_000_000)
        }
        guard machines[target].process != nil else {
            return handleLinkFailure(peer, machine, process, after: 0)
        }
        lastSessionID += 1
        let connection = SimulatedConnection(
            caller: (index, boot, peer), callee: (target, machines[target].boot),
            session: lastSessionID, address: addresses[index])
        process.links[peer]?.connection = connection
        var handshake = IOBuffer()
        connection.link.sendHello(node: process.node, output: &handshake)
        send(handshake.bytes, on: connection, toCallee: true)
        queue.add(.handshakeTimeout(connection), at: now + 1_000_000_000)
    }

    /// Reports the link as down and reconnects with exponential backoff from 50 ms to 1 s, as the
    /// server does.
    private func handleLinkFailure(
        _ peer: NodeID, _ machine: SimulatedMachine, _ process: SimulatedProcess, after delay: Int64
    ) {
        drive(machine.index) { $0.handle(.linkDown(peer), at: $1) }
        let failures = min(process.links[peer]?.failures ?? 0, 5)
        process.links[peer]?.failures = failures + 1
        let pause = Backoff(from: .milliseconds(50), to: .seconds(1)).delay(doublings: failures)
        scheduleConnect(peer, machine, process, after: delay + pause.wholeNanoseconds)
    }

    func receive(_ bytes: [UInt8], on connection: SimulatedConnection, toCallee: Bool) {
        trace.fold(frames: bytes)
        if toCallee {
            receiveAtCallee(bytes, connection)
        } else {
            receiveAtCaller(bytes, connection)
        }
    }

    private func receiveAtCallee(_ bytes: [UInt8], _ connection: SimulatedConnection) {
        let machine = machines[connection.callee.machine]
        guard let process = machine.process else { return }
        // A restarted machine does not know the connection and resets it.
        guard connection.callee.boot == machine.boot else {
            if connection.isCalleeOpen { reset(connection) }
            return
        }
        guard connection.isCalleeOpen else { return }
        bytes.withUnsafeBytes { connection.input.append($0) }
        var output = IOBuffer()
        process.node.now = moment(machine)
        connection.rpc.receive(&connection.input, node: &process.node, output: &output)
        if !output.isEmpty { send(output.bytes, on: connection, toCallee: false) }
        drainEffects(machine)
        if connection.rpc.state == .closing { sever(connection) }
    }

    private func receiveAtCaller(_ bytes: [UInt8], _ connection: SimulatedConnection) {
        let machine = machines[connection.caller.machine]
        guard let process = machine.process, connection.caller.boot == machine.boot,
            connection.isCallerOpen
        else { return }
        bytes.withUnsafeBytes { connection.replies.append($0) }
        process.node.now = moment(machine)
        connection.link.receive(&connection.replies, node: &process.node)
        if connection.link.state == .up {
            process.links[connection.caller.peer]?.failures = 0
        }
        drainEffects(machine)
        if connection.link.state == .closing { sever(connection) }
    }

    /// Breaks a connection and notifies both ends.
    func sever(_ connection: SimulatedConnection) {
        if connection.isCalleeOpen { queue.add(.closedAtCallee(connection), at: now + 1000) }
        if connection.isCallerOpen { reset(connection) }
    }

    func handleCloseAtCaller(_ connection: SimulatedConnection) {
        let machine = machines[connection.caller.machine]
        guard let process = machine.process, connection.caller.boot == machine.boot,
            connection.isCallerOpen
        else { return }
        connection.isCallerOpen = false
        let peer = connection.caller.peer
        guard process.links[peer]?.connection === connection else { return }
        process.links[peer]?.connection = nil
        handleLinkFailure(peer, machine, process, after: 0)
    }

    func handleCloseAtCallee(_ connection: SimulatedConnection) {
        connection.isCalleeOpen = false
        let session = connection.rpc.id
        drive(connection.callee.machine, boot: connection.callee.boot) {
            $0.handle(.sessionClosed(session), at: $1)
        }
    }
}
