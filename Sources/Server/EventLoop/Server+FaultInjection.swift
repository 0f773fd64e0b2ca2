import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Fault injection on the traffic between this node and its peers. It is inactive without
/// `--enable-chaos`, and is never applied to client connections.
extension Server {
    static func makeFaultFilter(_ configuration: NodeConfiguration) -> FaultFilter? {
        guard configuration.allowsChaos else { return nil }
        return FaultFilter(seed: NodeID.random().low, maxFrameSize: FrameHeader.maxFrameSize)
    }

    /// Executes a client's request to show, set or remove faults.
    func perform(_ request: ChaosRequest) -> Response {
        do throws(Failure) {
            try apply(request)
            return .chaos(chaosReport)
        } catch {
            return .failure(error)
        }
    }

    private func apply(_ request: ChaosRequest) throws(Failure) {
        switch request {
        case .show: break
        case .set(let faults, let name, let directions, let duration):
            let peer = try peer(named: name)
            for direction in directions.injectorDirections {
                let way = FaultInjector.Flow(peer: peer, direction: direction)
                faultFilter?.injector.set(faults, on: way, until: duration.map { now.instant + $0 })
            }
            logFaultChange(faults, name, directions, duration)
        case .heal(let name):
            faultFilter?.injector.heal(try peer(named: name))
            logEvent(LogEvent(.warning, "chaos-healed", ["peer": .text(name ?? "all")]))
        }
    }

    /// Looks up a peer by name. A nil name means all peers and yields nil.
    private func peer(named name: String?) throws(Failure) -> NodeID? {
        guard let name else { return nil }
        if let peer = node.context.peers.all.first(where: { $0.name == name }) { return peer.id }
        let names = node.context.peers.all.map(\.name).joined(separator: ", ")
        throw Failure(.badRequest, "this node has no peer \(name); its peers are: \(names)")
    }

    private var chaosReport: ChaosReport {
        guard let faultFilter else { return ChaosReport() }
        let rules = faultFilter.injector.rules.sorted { $0.key < $1.key }.map { way, rule in
            ChaosRule(
                peer: way.peer.map { node.context.name(of: $0) },
                directions: ChaosDirections(rawValue: way.direction.rawValue),
                faults: rule.faults,
                remaining: rule.expiry.map {
                    .milliseconds(max(.zero, $0 - now.instant).wholeMilliseconds)
                })
        }
        return ChaosReport(rules: rules, counts: faultFilter.counts)
    }

    private func logFaultChange(
        _ faults: LinkFaults, _ name: String?, _ directions: ChaosDirections, _ duration: Duration?
    ) {
        logEvent(
            LogEvent(
                .warning, "chaos-set",
                [
                    "peer": .text(name ?? "all"), "direction": .of(directions),
                    "drop": .of(faults.drop), "duplicate": .of(faults.duplicate),
                    "delay": .duration(faults.delay), "jitter": .duration(faults.jitter),
                    "cut": .flag(faults.isCut), "duration": duration.map { .duration($0) } ?? "",
                ]))
    }
}

/// Timers of fault injection.
extension Server {
    /// Expires fault rules and delivers the traffic whose delay has elapsed. Runs first in a loop
    /// iteration, so that newer traffic cannot overtake it.
    func releaseDelayedTraffic() {
        guard faultFilter != nil else { return }
        for way in faultFilter?.injector.expire(now.instant) ?? [] {
            logEvent(
                LogEvent(
                    .warning, "chaos-ended",
                    [
                        "peer": .text(way.peer.map { node.context.name(of: $0) } ?? "all"),
                        "direction": .of(ChaosDirections(rawValue: way.direction.rawValue)),
                    ]))
        }
        while let item = faultFilter?.popDue(now.instant) { releaseDelayedTraffic(item) }
        node.context.metrics.chaos = faultFilter?.counts
    }

    /// Delivers one datagram or frame that fault injection has delayed. A frame is dropped if its
    /// connection has been closed.
    private func releaseDelayedTraffic(_ item: DelayQueue.Item) {
        switch item.destination {
        case .outgoingDatagram(let address): datagrams.send(item.bytes, to: address)
        case .incomingDatagram(let address): receive(datagram: item.bytes, from: address)
        case .outgoingFrame(let id):
            guard let session = sessions[id] else { return }
            session.connection.output.append(item.bytes)
            markDirty(session)
        case .incomingFrame(let id):
            guard let session = sessions[id] else { return }
            var frames = IOBuffer()
            frames.append(item.bytes)
            session.receive(frames: &frames, node: &node)
            markDirty(session)
        }
    }
}

/// Applies the fault rules to datagrams and frames.
extension Server {
    /// Returns how many copies of a datagram to deliver now: 0 if it is dropped or delayed, more
    /// than 1 if it is duplicated.
    func injectFaults(
        datagram: [UInt8], _ address: Address, _ direction: FaultInjector.Direction,
        on way: DelayQueue.Destination
    ) -> Int {
        guard faultFilter != nil else { return 1 }
        let peer = peer(at: address)
        guard faultFilter?.injector.affects(peer, direction, now.instant) == true else { return 1 }
        return faultFilter?.filter(datagram: datagram, peer, direction, on: way, now: now.instant)
            ?? 1
    }

    /// Returns the peer with this address. A peer may be configured by host name while datagrams
    /// carry IP addresses, so resolved addresses are compared too.
    private func peer(at address: Address) -> NodeID? {
        node.context.peers.all.first {
            $0.address == address
                || (connectedAddress(of: $0.address) ?? gossipHosts[$0.address])?.address == address
        }?.id
    }

    /// Drains the outbox through the fault rules. Returns false, leaving the outbox unchanged, if
    /// no outgoing fault applies to the peer.
    func injectFaults(outbox: Outbox, of peer: NodeID, on session: ServerSession) -> Bool {
        guard faultFilter?.injector.affects(peer, .outgoing, now.instant) == true else {
            return false
        }
        outbox.drain { frames in
            _ = faultFilter?.filter(
                frames: frames, peer, .outgoing, on: .outgoingFrame(session: session.id),
                now: now.instant, into: &session.connection.output)
        }
        return true
    }

    /// Passes the session's input through the fault rules. Returns false, leaving the input
    /// unchanged, if no incoming fault applies to the peer.
    func injectInputFaults(of session: ServerSession) -> Bool {
        guard faultFilter != nil, let peer = session.peer,
            faultFilter?.injector.affects(peer, .incoming, now.instant) == true
        else { return false }
        var passing = IOBuffer()
        let frames = UnsafeRawBufferPointer(session.connection.input.readable)
        let consumed = faultFilter?.filter(
            frames: frames, peer, .incoming, on: .incomingFrame(session: session.id),
            now: now.instant, into: &passing)
        session.connection.input.consume(consumed ?? 0)
        session.receive(frames: &passing, node: &node)
        return true
    }

    /// Returns whether an injected partition separates this node from the peer in either direction.
    /// Connections to and from such a peer are rejected.
    func isPartitioned(_ peer: NodeID?) -> Bool {
        guard let peer, let faultFilter else { return false }
        return faultFilter.injector.isCut(peer)
    }
}
