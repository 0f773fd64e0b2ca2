package import GrepvineDistCore
import GrepvineTransport

/// The other nodes, as far as every part deals with them.
extension NodeContext {
    package func isOwner(of partition: Partition) -> Bool { routes.isOwn(partition) }

    package func isReachable(_ node: NodeID) -> Bool { node == id || peers.isReachable(node) }

    package func name(of node: NodeID) -> String {
        topology?.member(node)?.name ?? peers[node]?.name ?? node.short
    }

    /// Sends a message to a peer or to this node itself, which gets it once the sending part has
    /// returned. False when it certainly will not be sent.
    mutating func send<Message: DecodedMessage>(
        _ message: Message, _ request: UInt64, to node: NodeID, deadline: Instant? = nil,
        isDated: Bool = false
    ) -> Bool {
        guard node == id else {
            return send(
                Message.kind, request, message.encoded(), to: node, deadline: deadline,
                isDated: isDated)
        }
        let header = header(of: Message.kind, request: request)
        events.append(.message(message, Envelope(header: header, sender: id, deadline: deadline)))
        return true
    }

    /// Puts an encoded message into the peer's outbox. False when it certainly will not be sent.
    ///
    /// - Parameter isDated: whoever gets it must know how long it was on its way.
    mutating func send(
        _ kind: PeerKind, _ request: UInt64, _ body: [UInt8], to peer: NodeID,
        deadline: Instant? = nil, isDated: Bool = false
    ) -> Bool {
        guard let index = peers.position(of: peer),
            peers.all[index].isLinked || peers.all[index].isAwaited
        else { return false }
        let left = deadline.map { max(1, ($0 - now.instant).wholeMilliseconds) } ?? 0
        let stamp = isDated ? max(clock.latest, HybridClock(now.wall)) : clock.latest
        let header = FrameHeader(
            kind: kind.rawValue, requestID: request, epoch: topology?.epoch ?? 0,
            clock: stamp.rawValue, deadline: UInt32(clamping: left))
        return peers.all[index].outbox.append(header, body)
    }

    /// How long a frame was on its way that was sent dated. A process that was stopped finds what
    /// came meanwhile, and does not see how old it is. Clocks differ by some tenths of a second.
    func age(of header: FrameHeader, from peer: NodeID) -> Duration {
        guard let peer = peers[peer], peer.protocolVersion >= ProtocolVersion.datesOperations
        else { return .zero }
        return max(.zero, now.wall - HybridClock(rawValue: header.clock).wall)
    }

    /// Since when nothing has come from a peer.
    func silence(of peer: NodeID) -> Duration {
        peers[peer].map { now.instant - $0.heard } ?? .zero
    }

    /// How long the nearest of the other nodes takes to answer: 1 to 100 ms.
    var roundTrip: Duration {
        let nearest = peers.all.filter(\.isReachable).compactMap(\.route.latency).min()
        return min(max(.milliseconds(1), nearest ?? .zero), .milliseconds(100))
    }

    /// An owner answered a call that was sent once.
    mutating func noteAnswer(of owner: NodeID, after time: Duration) {
        guard let index = peers.position(of: owner) else { return }
        peers.all[index].route.answered(after: time)
    }

    /// An owner let a call wait until it was sent again. When that goes on, membership looks after
    /// it.
    mutating func noteSilence(of owner: NodeID) {
        guard let index = peers.position(of: owner), peers.all[index].isLinked,
            peers.all[index].route.wasSilent(at: now.instant)
        else { return }
        metrics.routesAvoided += 1
        warn(of: Trouble(peer: owner, name: "peer-slow"))
        events.append(.silent(owner))
    }

    /// A peer that has let several calls wait, and whose next one is not worth waiting for.
    func isSilent(_ node: NodeID) -> Bool { peers[node]?.route.isAvoided(at: now.instant) ?? false }

    /// This node first when it is an owner, then the others by how well they answer, those that
    /// cannot be reached last.
    func preferred(_ owners: [NodeID]) -> [NodeID] {
        func rank(_ owner: NodeID) -> Int {
            guard owner != id else { return -1 }
            guard let peer = peers[owner], peer.isReachable else { return 1000 }
            return peer.route.rank(at: now.instant)
        }
        return owners.enumerated().map { (rank($1), $0, $1) }.sorted { ($0.0, $0.1) < ($1.0, $1.1) }
            .map(\.2)
    }

    /// - Parameter stamp: the clock that the frame tells; the latest stamp for nil.
    func header(of kind: PeerKind, request: UInt64 = 0, stamp: HybridClock? = nil) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: request, epoch: topology?.epoch ?? 0,
            clock: (stamp ?? clock.latest).rawValue)
    }

    /// Older versions do not know `takesGaps`; they always answer with what they have.
    func knowsGaps(_ peer: NodeID) -> Bool {
        peers[peer].map { $0.protocolVersion >= ProtocolVersion.sendsValues } ?? true
    }
}
