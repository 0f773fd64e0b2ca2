import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineTransport

/// The connections that this node makes to its peers, one each, made again for as long as the
/// node wants the peer.
struct Link {
    var address: Address
    /// The session that carries it; nil while there is none.
    var session: UInt64?
    var isResolving = false
    /// The last connection stood, and then nothing came through: it may be that the network on the
    /// way drops large packets.
    var isNarrow = false
    var failures = 0
    /// The last attempt, and when to begin another one, or to give up the one under way.
    var tried = Instant.start
    var nextTry: Instant

    /// A connection that is not made by then will not be soon: the kernel would ask again ever more
    /// rarely, while the peer may be back any moment.
    static let connecting = Duration.seconds(1)
    /// How long to wait for the peer's welcome, which takes its turn among other work.
    static let greeting = Duration.seconds(3)
    /// Longest time for which a peer may not confirm what it is sent.
    static let silence = Duration.seconds(4)

    /// 50 ms after the last attempt, doubling to 1 s: a restarted peer is met soon, a dead one
    /// costs little.
    mutating func failed(now: Instant) {
        session = nil
        failures += 1
        let pause = Duration.milliseconds(min(1000, 50 << min(failures - 1, 5)))
        nextTry = max(tried + pause, now + .milliseconds(50))
    }
}

extension Server {
    /// The node says which peers it wants.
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

    /// A peer was heard: it is called at once, unless a call to it is quite young.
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

    /// Starts connections that are due, and gives up those that should stand by now.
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

    /// Names are looked up away from the loop, because that may take seconds.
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

    /// The connection stands, or it does not.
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

    /// The peer has answered the greeting.
    func greeted(_ link: LinkSession) {
        guard link.state == .up else { return }
        links[link.peer]?.failures = 0
        links[link.peer]?.nextTry = .distantFuture
    }

    /// A link broke or was refused.
    func linkEnded(_ link: LinkSession, wasSilent: Bool) {
        links[link.peer]?.isNarrow = wasSilent
        linkFailed(link.peer)
    }
}
