import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineTransport

/// State of the outbound connection to one peer. The server reconnects for as long as the node
/// lists the peer.
struct Link {
    var address: Address
    /// ID of the connection's session; nil while disconnected.
    var session: UInt64?
    var isResolving = false
    /// Set when the last connection timed out with unacknowledged data. The network may be dropping
    /// large packets, so the next connection uses a small TCP segment size.
    var isNarrow = false
    var failures = 0
    /// When the last connection attempt started. `deadline` is when to start the next attempt, or
    /// to abort the one in progress.
    var tried = Instant.start
    var nextTry: Instant

    /// Timeout for establishing the TCP connection. Retrying finds a restarted peer sooner than the
    /// kernel's exponential SYN backoff would.
    static let connecting = Duration.seconds(1)
    /// Timeout for the peer's handshake reply, which may be queued behind other work.
    static let greeting = Duration.seconds(3)
    /// How long sent data may stay unacknowledged before the connection fails (TCP_USER_TIMEOUT).
    static let silence = Duration.seconds(4)

    /// Schedules a reconnect with exponential backoff from 50 ms to 1 s, so that a restarted peer
    /// is found quickly and a dead one costs little.
    mutating func failed(now: Instant) {
        session = nil
        failures += 1
        let pause = Duration.milliseconds(min(1000, 50 << min(failures - 1, 5)))
        nextTry = max(tried + pause, now + .milliseconds(50))
    }
}

extension Server {
    /// Opens and closes outbound connections to match the node's list of peers.
    func want(_ peers: [Peer]) {
        let ids = Set(peers.map(\.id))
        for id in links.keys.sorted() where !ids.contains(id) {
            if let session = links[id]?.session.flatMap({ sessions[$0] }) { end(session) }
            links[id] = nil
        }
        for peer in peers {
            if let link = links[peer.id], link.address == peer.address { continue }
            if let session = links[peer.id]?.session.flatMap({ sessions[$0] }) { end(session) }
            links[peer.id] = Link(address: peer.address, nextTry: now.instant)
        }
        connectLinks()
    }

    /// Reconnects immediately to a peer that was just heard from, unless it is connected or an
    /// attempt started less than 200 ms ago.
    func dial(_ id: NodeID) {
        guard let link = links[id], !link.isResolving else { return }
        if let session = link.session.flatMap({ sessions[$0] }) {
            guard session.connection.isConnecting, link.tried + .milliseconds(200) <= now.instant
            else { return }
            end(session)
        }
        links[id]?.failures = 0
        links[id]?.nextTry = now.instant
        connectLinks()
    }

    /// Aborts the connection attempts that have timed out and starts those that are due.
    func connectLinks() {
        for (_, link) in links.sorted(by: { $0.key < $1.key }) where link.nextTry <= now.instant {
            if let session = link.session.flatMap({ sessions[$0] }) { end(session) }
        }
        for (id, link) in links.sorted(by: { $0.key < $1.key })
        where link.session == nil && !link.isResolving && link.nextTry <= now.instant {
            links[id]?.tried = now.instant
            if let address = SocketAddress(link.address) {
                connect(id, to: address)
            } else {
                resolve(id, link.address)
            }
        }
        nextLinkTry =
            links.values.filter { !$0.isResolving }.map(\.nextTry).min() ?? .distantFuture
    }

    /// Resolves a peer's host name on a separate thread, because a DNS lookup can take seconds.
    private func resolve(_ id: NodeID, _ address: Address) {
        links[id]?.isResolving = true
        let commands = commands
        let isStarted = WorkerThread.detach("resolve") {
            let found = try? Resolver.resolve(address).first
            _ = commands.post(.resolved(id, address, found))
        }
        if !isStarted { resolved(id, address, nil) }
    }

    func resolved(_ id: NodeID, _ address: Address, _ found: SocketAddress?) {
        guard links[id]?.address == address else { return }
        links[id]?.isResolving = false
        if let found { connect(id, to: found) } else { linkFailed(id) }
    }

    private func connect(_ id: NodeID, to address: SocketAddress) {
        guard !isCut(id) else { return linkFailed(id) }
        do throws(SocketError) {
            let connection = try Connection(
                to: address, isNarrow: links[id]?.isNarrow ?? false, inputLimit: 1 << 20,
                outputLimit: configuration.node.limits.outboxBytes * 2)
            connection.limitSilence(to: Link.silence)
            let session = Session(
                connection, link: LinkSession(peer: id), id: nextSessionID())
            session.interest = connection.isConnecting ? [.write, .edges] : [.read, .edges]
            links[id]?.session = session.id
            links[id]?.nextTry = now.instant + Link.connecting
            open(session)
            if !connection.isConnecting { connected(session) }
        } catch {
            linkFailed(id)
        }
    }

    private func linkFailed(_ id: NodeID) {
        links[id]?.failed(now: now.instant)
        nextLinkTry = min(nextLinkTry, links[id]?.nextTry ?? .distantFuture)
        node.handle(.linkDown(id), at: now)
    }

    /// Completes a non-blocking connect: sends the handshake on success and closes the session on
    /// failure.
    func connected(_ session: Session) {
        do throws(SocketError) {
            try session.connection.finishConnecting()
        } catch {
            return end(session)
        }
        if let peer = session.link?.peer { links[peer]?.nextTry = now.instant + Link.greeting }
        session.link?.greet(node: node, output: &session.connection.output)
        touch(session)
    }

    /// Resets the backoff and the timeout once the peer has accepted the handshake.
    func greeted(_ link: LinkSession) {
        guard link.state == .up else { return }
        links[link.peer]?.failures = 0
        links[link.peer]?.nextTry = .distantFuture
    }

    /// Schedules a reconnect after an outbound connection broke or was rejected.
    func linkEnded(_ link: LinkSession, wasSilent: Bool) {
        links[link.peer]?.isNarrow = wasSilent
        linkFailed(link.peer)
    }
}
