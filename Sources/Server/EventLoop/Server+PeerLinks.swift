import CPOSIX
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineGossip
import GrepvineReplication
import GrepvineTransport

/// State of the outbound connection to one peer. The server reconnects for as long as the node
/// lists the peer.
struct PeerLink {
    var address: Address
    /// ID of the connection's session; nil while disconnected.
    var session: UInt64?
    var isResolving = false
    /// Set when the last connection timed out with unacknowledged data. The network may be dropping
    /// large packets, so the next connection uses a small TCP segment size.
    var usesSmallPackets = false
    var failures = 0
    /// When the last connection attempt started. `deadline` is when to start the next attempt, or
    /// to abort the one in progress.
    var lastAttempt = Instant.start
    var deadline: Instant
    /// The IP address from which the peer last connected, until this link is up.
    var source: SocketAddress?
    /// Whether the last attempt used the peer's host name.
    var hasTriedName = false

    /// Timeout for establishing the TCP connection. Retrying finds a restarted peer sooner than the
    /// kernel's exponential SYN backoff would.
    static let connectTimeout = Duration.seconds(1)
    /// Timeout for the peer's handshake reply, which may be queued behind other work.
    static let handshakeTimeout = Duration.seconds(3)
    /// How long sent data may stay unacknowledged before the connection fails (TCP_USER_TIMEOUT).
    static let tcpUserTimeout = Duration.seconds(4)

    /// Schedules a reconnect with exponential backoff from 50 ms to 1 s, so that a restarted peer
    /// is found quickly and a dead one costs little.
    mutating func recordFailure(now: Instant) {
        session = nil
        let delay = Backoff(from: .milliseconds(50), to: .seconds(1)).delay(doublings: failures)
        failures += 1
        deadline = max(lastAttempt + delay.jittered(by: 0.25), now + .milliseconds(50))
    }

    /// Returns the address for the next attempt, or nil if the host name must be looked up. DNS may
    /// lag behind a peer that has moved, so attempts alternate between the name and `source`.
    mutating func nextTarget() -> SocketAddress? {
        if let numeric = SocketAddress(address) { return numeric }
        let target = hasTriedName ? source : nil
        hasTriedName = target == nil
        return target
    }

    /// Records the remote address of a connection that the peer has opened.
    mutating func recordSource(_ remote: SocketAddress) {
        var listening = remote.cAddress
        listening.port = address.port
        (source, hasTriedName) = (SocketAddress(listening), false)
    }
}

/// An inbound connection from a peer whose handshake has just completed.
struct PeerArrival {
    let session: UInt64
    /// Until this time, replies to the peer wait for the outbound connection.
    let deadline: Instant
}

extension Server {
    func recordArrival(of peer: NodeID, on session: ServerSession) {
        peerArrivals = peerArrivals.filter { now.instant < $0.value.deadline }
        peerArrivals[peer] = PeerArrival(
            session: session.id, deadline: now.instant + PeerLink.connectTimeout)
        links[peer]?.recordSource(session.connection.peer)
    }

    /// The socket address of the established outbound connection to a peer's advertised address.
    func connectedAddress(of address: Address) -> SocketAddress? {
        for link in links.values where link.address == address {
            guard let session = link.session.flatMap({ sessions[$0] }), session.link?.state == .up
            else { continue }
            return session.connection.peer
        }
        return nil
    }

    /// Keeps the replies to a peer that has just connected for the next outbound connection. The
    /// handshake arranges that too, but only for a known peer and until an earlier connection or
    /// attempt is closed.
    private func bufferRepliesIfArrived(_ peer: NodeID) {
        guard let arrival = peerArrivals[peer], now.instant < arrival.deadline,
            sessions[arrival.session] != nil
        else { return }
        node.context.bufferReplies(to: peer)
    }

    /// Opens and closes outbound connections to match the node's list of peers.
    func updatePeers(_ peers: [PeerEndpoint]) {
        let ids = Set(peers.map(\.id))
        for id in links.keys.sorted() where !ids.contains(id) {
            if let session = links[id]?.session.flatMap({ sessions[$0] }) { closeSession(session) }
            links[id] = nil
        }
        for peer in peers {
            if let link = links[peer.id], link.address == peer.address { continue }
            if let session = links[peer.id]?.session.flatMap({ sessions[$0] }) {
                closeSession(session)
            }
            links[peer.id] = PeerLink(address: peer.address, deadline: now.instant)
            if let inbound = peerArrivals[peer.id].flatMap({ sessions[$0.session] }) {
                links[peer.id]?.recordSource(inbound.connection.peer)
            }
            bufferRepliesIfArrived(peer.id)
        }
        connectLinks()
    }

    /// Reconnects immediately to a peer that was just heard from, unless it is connected or an
    /// attempt started less than 200 ms ago.
    func dial(_ id: NodeID) {
        guard let link = links[id], !link.isResolving else { return }
        if let session = link.session.flatMap({ sessions[$0] }) {
            guard session.connection.isConnecting,
                link.lastAttempt + .milliseconds(200) <= now.instant
            else { return }
            closeSession(session)
        }
        links[id]?.failures = 0
        links[id]?.deadline = now.instant
        connectLinks()
    }

    /// Aborts the connection attempts that have timed out and starts those that are due.
    func connectLinks() {
        for (_, link) in links.sorted(by: { $0.key < $1.key }) where link.deadline <= now.instant {
            if let session = link.session.flatMap({ sessions[$0] }) { closeSession(session) }
        }
        for (id, link) in links.sorted(by: { $0.key < $1.key })
        where link.session == nil && !link.isResolving && link.deadline <= now.instant {
            links[id]?.lastAttempt = now.instant
            if let address = links[id]?.nextTarget() {
                connect(id, to: address)
            } else {
                resolve(id, link.address)
            }
        }
        nextLinkDeadline =
            links.values.filter { !$0.isResolving }.map(\.deadline).min() ?? .distantFuture
    }

    private func resolve(_ id: NodeID, _ address: Address) {
        links[id]?.isResolving = true
        if !lookUp(address, then: { .resolved(id, address, $0) }) {
            handleResolved(id, address, nil)
        }
    }

    /// Resolves a host name on a separate thread, because a DNS lookup can take seconds. Returns
    /// false if no thread can be started.
    func lookUp(_ host: Address, then command: @escaping @Sendable (SocketAddress?) -> Command)
        -> Bool
    {
        let commands = commands
        return WorkerThread.detach("resolve") {
            _ = commands.post(command(try? Resolver.resolve(host).first))
        }
    }

    func handleResolved(_ id: NodeID, _ address: Address, _ found: SocketAddress?) {
        guard links[id]?.address == address else { return }
        links[id]?.isResolving = false
        if let found { connect(id, to: found) } else { handleLinkFailure(id) }
    }

    private func connect(_ id: NodeID, to address: SocketAddress) {
        guard !isPartitioned(id) else { return handleLinkFailure(id) }
        do throws(SocketError) {
            let connection = try Connection(
                to: address, clampsMSS: links[id]?.usesSmallPackets ?? false, inputLimit: 1 << 20,
                outputLimit: configuration.node.limits.maxPeerOutputBytes * 2)
            connection.setAckTimeout(to: PeerLink.tcpUserTimeout)
            certificates?.secure(connection, toNodeAt: links[id]?.address.host ?? "")
            let session = ServerSession(
                connection, link: OutboundPeerSession(peer: id), id: nextSessionID())
            session.interest =
                connection.isConnecting ? [.write, .edgeTriggered] : [.read, .edgeTriggered]
            links[id]?.session = session.id
            links[id]?.deadline = now.instant + PeerLink.connectTimeout
            register(session)
            if !connection.isConnecting { finishConnecting(session) }
        } catch {
            handleLinkFailure(id)
        }
    }

    private func handleLinkFailure(_ id: NodeID) {
        links[id]?.recordFailure(now: now.instant)
        nextLinkDeadline = min(nextLinkDeadline, links[id]?.deadline ?? .distantFuture)
        node.handle(.linkDown(id), at: now)
        bufferRepliesIfArrived(id)
    }

    /// Completes a non-blocking connect: sends the handshake on success and closes the session on
    /// failure.
    func finishConnecting(_ session: ServerSession) {
        do throws(SocketError) {
            try session.connection.finishConnecting()
        } catch {
            return closeSession(session)
        }
        if let peer = session.link?.peer {
            links[peer]?.deadline =
                now.instant + PeerLink.handshakeTimeout + node.gossip.gracePeriod
        }
        session.link?.sendHello(node: node, output: &session.connection.output)
        markDirty(session)
    }

    /// Resets the backoff and the timeout once the peer has accepted the handshake.
    func handleLinkHandshake(_ link: OutboundPeerSession) {
        guard link.state == .up else { return }
        links[link.peer]?.source = nil
        links[link.peer]?.failures = 0
        links[link.peer]?.deadline = .distantFuture
    }

    /// Schedules a reconnect after an outbound connection broke or was rejected.
    func handleLinkClosed(_ link: OutboundPeerSession, didTimeOut: Bool) {
        links[link.peer]?.usesSmallPackets = didTimeOut
        handleLinkFailure(link.peer)
    }
}
