import CPOSIX
import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineGossip
import GrepvineNodeCore
import GrepvineServices
import GrepvineSessions
import GrepvineTransport

/// State of the outbound connection to one peer. The server reconnects for as long as the node
/// lists the peer.
final class PeerLink {
    let address: GrepvineAddress
    /// The connection; nil while disconnected.
    var session: ServerSession?
    /// The addresses that have failed since the last backoff.
    private var tried: Set<SocketAddress> = []
    /// Set when the last connection timed out with unacknowledged data. The network may be dropping
    /// large packets, so the next connection uses a small TCP segment size.
    var usesSmallPackets = false
    var failures = 0
    /// When the last connection attempt started. `deadline` is when to start the next attempt, or
    /// to abort the one in progress.
    var lastAttempt = Instant.start
    var deadline: Instant

    /// Timeout for establishing the TCP connection. Retrying finds a restarted peer sooner than the
    /// kernel's exponential SYN backoff would.
    static let connectTimeout = Duration.seconds(1)
    /// Timeout for the peer's handshake reply, which may be queued behind other work.
    static let handshakeTimeout = Duration.seconds(3)
    /// How long sent data may stay unacknowledged before the connection fails (TCP_USER_TIMEOUT).
    static let tcpUserTimeout = Duration.seconds(4)

    init(address: GrepvineAddress, deadline: Instant) {
        self.address = address
        self.deadline = deadline
    }

    /// Returns the first of the peer's addresses that this round of attempts has not tried.
    func takeTarget(from addresses: [SocketAddress]) -> SocketAddress? {
        addresses.first { tried.insert($0).inserted }
    }

    /// Schedules the next attempt: at once if an address is left to try, and otherwise with
    /// exponential backoff from 50 ms to 1 s, so that a restarted peer is found quickly and a dead
    /// one costs little.
    func recordFailure(addresses: [SocketAddress], now: Instant) {
        session = nil
        guard addresses.allSatisfy(tried.contains) else {
            deadline = now
            return
        }
        tried = []
        let delay = Backoff(from: .milliseconds(50), to: .seconds(1)).delay(doublings: failures)
        failures += 1
        deadline = max(lastAttempt + delay.jittered(by: 0.25), now + .milliseconds(50))
    }

    /// Records a handshake. The round is over, so a broken connection is followed by a backoff.
    func recordSuccess(addresses: [SocketAddress]) {
        tried = Set(addresses)
        failures = 0
        deadline = .distantFuture
    }
}

/// An inbound connection from a peer whose handshake has just completed.
struct PeerArrival {
    let session: UInt64
    /// Until this time, replies to the peer wait for the outbound connection.
    let deadline: Instant
}

extension GrepvineServer {
    func recordArrival(of peer: NodeID, on session: ServerSession) {
        peerArrivals = peerArrivals.filter { now.instant < $0.value.deadline }
        peerArrivals[peer] = PeerArrival(
            session: session.id, deadline: now.instant + PeerLink.connectTimeout)
        if let link = links[peer] {
            addressBook.recordSource(session.connection.peer, of: link.address)
        }
    }

    func recordSource(_ source: GrepvineAddress, of advertised: GrepvineAddress) {
        if let source = SocketAddress(source) { addressBook.recordSource(source, of: advertised) }
    }

    /// The socket address of the established outbound connection to a peer's advertised address.
    private func connectedAddress(of address: GrepvineAddress) -> SocketAddress? {
        for link in links.values where link.address == address {
            guard let session = link.session, session.link?.state == .up else { continue }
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
        node.peers.bufferReplies(to: peer)
    }

    /// Opens and closes outbound connections to match the node's list of peers.
    func updatePeers(_ peers: [PeerEndpoint]) {
        let ids = Set(peers.map(\.id))
        for id in links.keys.sorted() where !ids.contains(id) {
            if let session = links[id]?.session { closeSession(session) }
            links[id] = nil
        }
        for peer in peers {
            if let link = links[peer.id], link.address == peer.address { continue }
            if let session = links[peer.id]?.session { closeSession(session) }
            links[peer.id] = PeerLink(address: peer.address, deadline: now.instant)
            if let inbound = peerArrivals[peer.id].flatMap({ sessions[$0.session] }) {
                addressBook.recordSource(inbound.connection.peer, of: peer.address)
            }
            bufferRepliesIfArrived(peer.id)
        }
        connectLinks()
    }

    /// Reconnects immediately to a peer that was just heard from, unless it is connected or an
    /// attempt started less than 200 ms ago.
    func dial(_ id: NodeID) {
        guard let link = links[id] else { return }
        if let session = link.session {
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
            if let session = link.session { closeSession(session) }
        }
        for (id, link) in links.sorted(by: { $0.key < $1.key })
        where link.session == nil && link.deadline <= now.instant {
            link.lastAttempt = now.instant
            lookUpIfDue(link.address)
            if let target = link.takeTarget(from: addressBook.addresses(of: link.address)) {
                connect(id, to: target)
            } else {
                handleLinkFailure(id)
            }
        }
        nextLinkDeadline = links.values.map(\.deadline).min() ?? .distantFuture
    }

    /// Resolves a host name on a separate thread. Meanwhile its known addresses stay in use.
    private func lookUpIfDue(_ host: GrepvineAddress) {
        guard addressBook.beginLookup(of: host, now: now.instant) else { return }
        let isStarted = detach("resolve") {
            let found = (try? Resolver.resolve(host)) ?? []
            return { $0.handleResolved(host, to: found) }
        }
        if !isStarted { _ = addressBook.finishLookup(of: host, found: [], now: now.instant) }
    }

    private func handleResolved(_ host: GrepvineAddress, to found: [SocketAddress]) {
        let known = addressBook.addresses(of: host)
        let waiting = addressBook.finishLookup(of: host, found: found, now: now.instant)
        guard !found.allSatisfy(known.contains) else { return }
        if let waiting { route(datagram: waiting, to: host) }
        for link in links.values where link.address == host && link.session == nil {
            link.deadline = now.instant
        }
        connectLinks()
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
                connection, id: nextSessionID(), .link(OutboundPeerSession(peer: id)))
            session.socket.interest =
                connection.isConnecting ? [.write, .edgeTriggered] : [.read, .edgeTriggered]
            links[id]?.session = session
            links[id]?.deadline = now.instant + PeerLink.connectTimeout
            if register(session), !connection.isConnecting { finishConnecting(session) }
        } catch {
            if error.isShortage { warn(ofShortage: error) }
            handleLinkFailure(id)
        }
    }

    /// Schedules a reconnect after an outbound connection failed, broke or was rejected.
    func handleLinkFailure(_ id: NodeID) {
        if let link = links[id] {
            link.recordFailure(addresses: addressBook.addresses(of: link.address), now: now.instant)
        }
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
        sessions.markDirty(session)
    }

    /// Resets the backoff and the timeout once the peer has accepted the handshake.
    func handleLinkHandshake(_ outbound: OutboundPeerSession) {
        guard outbound.state == .up, let link = links[outbound.peer], let session = link.session
        else { return }
        addressBook.recordSuccess(session.connection.peer, of: link.address)
        link.recordSuccess(addresses: addressBook.addresses(of: link.address))
    }
}

/// Passes gossip datagrams between the UDP socket and the node, encrypting and decrypting them.
extension GrepvineServer {
    func receiveDatagrams() {
        for _ in 0..<8 {
            var inbound: [([UInt8], GrepvineAddress)] = []
            // After an error, the poller reports the remaining datagrams again.
            let count = (try? datagrams.receive { inbound.append((Array($0), $1.address)) }) ?? 0
            for (bytes, address) in inbound {
                let way = DelayQueue.Destination.incomingDatagram(from: address)
                for _ in 0..<injectFaults(datagram: bytes, address, .incoming, on: way) {
                    receive(datagram: bytes, from: address)
                }
            }
            if count == 0 { return }
        }
    }

    func receive(datagram bytes: [UInt8], from address: GrepvineAddress) {
        let event = vault?.event(for: bytes, from: address)
        node.handle(event ?? .datagram(bytes, from: address), at: now)
    }

    func sendDatagram(_ bytes: [UInt8], to address: GrepvineAddress) {
        var bytes = bytes
        if GossipDatagramFraming.format(of: bytes[...]) == .encrypted {
            guard let vault else {
                preconditionFailure("cannot encrypt a datagram without a gossip key")
            }
            bytes = vault.encrypt(bytes)
        }
        route(datagram: bytes, to: address)
    }

    private func route(datagram bytes: [UInt8], to address: GrepvineAddress) {
        // A socket that is bound to an IPv4 address cannot reach an IPv6 address.
        let allowsIPv6 = datagrams.local.isIPv6
        // The address of an open connection is verified, whereas a DNS record may be stale.
        if !address.isLiteral, let target = connectedAddress(of: address),
            allowsIPv6 || !target.isIPv6
        {
            return send(datagram: bytes, to: target, address)
        }
        lookUpIfDue(address)
        if let target = addressBook.route(bytes, to: address, allowsIPv6: allowsIPv6) {
            send(datagram: bytes, to: target, address)
        }
    }

    private func send(datagram bytes: [UInt8], to target: SocketAddress, _ address: GrepvineAddress)
    {
        let way = DelayQueue.Destination.outgoingDatagram(to: target)
        let copies = injectFaults(datagram: bytes, address, .outgoing, on: way)
        for _ in 0..<copies { datagrams.send(bytes, to: target) }
    }

    func perform(_ effect: KeyVaultRequest) {
        guard let vault else { return }
        let before = vault.ring
        if let event = vault.perform(effect) { node.handle(.keyring(event), at: now) }
        guard vault.ring != before, let keyringFile else { return }
        disk?.persist(vault.content, in: keyringFile)
    }

    func logKeyring(_ ring: KeyringMetadata, isFromFile: Bool) {
        let given = configuration.gossipKeys.map(\.id)
        logEvent(
            .info, "gossip-keys",
            [
                "encryption": .text(configuration.node.gossipEncryption.rawValue),
                "version": .count(ring.version.number), "primary": .of(ring.primary),
                "keys": .text(ring.keys.map(\.description).joined(separator: " ")),
                "from": .text(isFromFile ? keyringFile?.path ?? "" : "configuration"),
            ])
        guard isFromFile, let given = given.first(where: { !ring.keys.contains($0) }) else {
            return
        }
        logEvent(
            .warning, "gossip-key-ignored",
            [
                "key": .of(given),
                "reason": .text(
                    "the keyring in \(keyringFile?.path ?? "") is newer than the configuration;"
                        + " remove that file to start with the configured key"),
            ])
    }

    /// Loads the gossip keys, and stores them unless they came from `file`. Returns nil if
    /// encryption is off.
    static func loadKeyVault(
        _ configuration: GrepvineServerConfiguration, _ file: KeyringFile?
    ) throws(DataDirectoryError) -> (vault: KeyVault, isFromFile: Bool)? {
        guard let (keys, isFromFile) = try configuration.gossipKeyring() else { return nil }
        if !isFromFile { try file?.write(keys) }
        let nonce = UInt128.random(in: 0 ... .max)
        let vault = KeyVault(cluster: configuration.node.cluster, keys, nonce: nonce)
        return (vault, isFromFile)
    }
}

/// Fault injection on the traffic between this node and its peers. It is inactive without
/// `--enable-chaos`, and is never applied to client connections.
extension GrepvineServer {
    /// Executes a client's request to show, set or remove faults.
    func perform(_ request: ChaosRequest) -> Response {
        do throws(GrepvineError) {
            try apply(request)
            return .chaos(chaosReport)
        } catch {
            return .failure(error)
        }
    }

    private func apply(_ request: ChaosRequest) throws(GrepvineError) {
        switch request {
        case .show: break
        case .set(let faults, let name, let directions, let duration):
            let peer = try peer(named: name)
            for direction in directions.injectorDirections {
                let way = FaultInjector.Flow(peer: peer, direction: direction)
                faultFilter?.injector.set(faults, on: way, until: duration.map { now.instant + $0 })
            }
            logEvent(
                .warning, "chaos-set",
                [
                    "peer": .text(name ?? "all"), "direction": .of(directions),
                    "drop": .of(faults.drop), "duplicate": .of(faults.duplicate),
                    "delay": .duration(faults.delay), "jitter": .duration(faults.jitter),
                    "cut": .flag(faults.isCut), "duration": duration.map { .duration($0) } ?? "",
                ])
        case .heal(let name):
            faultFilter?.injector.heal(try peer(named: name))
            logEvent(.warning, "chaos-healed", ["peer": .text(name ?? "all")])
        }
    }

    /// Looks up a peer by name. A nil name means all peers and yields nil.
    private func peer(named name: String?) throws(GrepvineError) -> NodeID? {
        guard let name else { return nil }
        if let peer = node.context.peers.all.first(where: { $0.name == name }) { return peer.id }
        let names = node.context.peers.all.map(\.name).joined(separator: ", ")
        throw GrepvineError.notApplied(
            .badRequest, "this node has no peer \(name); its peers are: \(names)")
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
}

/// Timers of fault injection.
extension GrepvineServer {
    /// Expires fault rules and delivers the traffic whose delay has elapsed. Runs first in a loop
    /// iteration, so that newer traffic cannot overtake it.
    func releaseDelayedTraffic() {
        for way in faultFilter?.injector.expire(now.instant) ?? [] {
            logEvent(
                .warning, "chaos-ended",
                [
                    "peer": .text(way.peer.map { node.context.name(of: $0) } ?? "all"),
                    "direction": .of(ChaosDirections(rawValue: way.direction.rawValue)),
                ])
        }
        while let item = faultFilter?.popDue(now.instant) { releaseDelayedTraffic(item) }
    }

    /// Delivers one datagram or frame that fault injection has delayed. A frame is dropped if its
    /// connection has been closed.
    private func releaseDelayedTraffic(_ item: DelayQueue.Item) {
        switch item.destination {
        case .outgoingDatagram(let address): datagrams.send(item.bytes, to: address)
        case .incomingDatagram(let address): receive(datagram: item.bytes, from: address)
        case .outgoingFrame(let id):
            sessions.update(id) { $0.connection.output.append(item.bytes) }
        case .incomingFrame(let id):
            guard let session = sessions[id] else { return }
            var frames = IOBuffer()
            frames.append(item.bytes)
            sessions.receive(frames: &frames, on: session)
        }
    }
}

/// Applies the fault rules to datagrams and frames.
extension GrepvineServer {
    /// Returns how many copies of a datagram to deliver now: 0 if it is dropped or delayed, more
    /// than 1 if it is duplicated.
    func injectFaults(
        datagram: [UInt8], _ address: GrepvineAddress, _ direction: FaultInjector.Direction,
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
    private func peer(at address: GrepvineAddress) -> NodeID? {
        node.context.peers.all.first {
            $0.address == address
                || addressBook.addresses(of: $0.address).contains { $0.address == address }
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
        sessions.receive(frames: &passing, on: session)
        return true
    }

    /// Returns whether an injected partition separates this node from the peer in either direction.
    /// Connections to and from such a peer are rejected.
    func isPartitioned(_ peer: NodeID) -> Bool { faultFilter?.injector.isCut(peer) ?? false }
}
