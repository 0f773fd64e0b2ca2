import GrepvineDistCore

/// What a node knows about keyrings: its own, those of its peers, and what operators wait for.
struct Keyrings {
    /// What a peer said last.
    enum Heard {
        case ring(Keyring)
        case keyless

        var ring: Keyring? {
            if case .ring(let ring) = self { return ring }
            return nil
        }
    }

    /// An operator's question or change, while peers are asked.
    struct Query {
        let request: RequestID
        /// To be made once it is known who holds what; nil for a question.
        var change: KeyringChange?
        /// Peers that have not said enough yet.
        var waiting: [NodeID]
    }

    /// Changes come from people: more at once than this are refused (W6).
    static let mostQueries = 16

    var ring: Keyring?
    /// Only ever looked up by key.
    var heard: [NodeID: Heard] = [:]
    var queries: [UInt64: Query] = [:]
}

/// How the cluster's keyring changes (S6). One node makes the change, and offers the new ring to
/// all others; a node that was away says on its return what it holds, and is offered what it
/// missed. A ring travels sealed under a key that both ends hold.
extension Keyrings {
    private static var patience: Duration { .milliseconds(1500) }

    mutating func onKeyring(
        _ request: KeyringRequest, _ id: RequestID, _ context: inout NodeContext
    ) {
        guard ring != nil else {
            return context.reply(.failure(Self.keyless), to: id)
        }
        guard queries.count < Self.mostQueries else {
            let text = "\(Self.mostQueries) changes of the keyring are under way"
            return context.reply(.failure(Failure(.overloaded, text)), to: id)
        }
        switch request {
        case .list: askAll(Query(request: id, waiting: []), &context)
        case .change(let letter): context.effects.append(.keyring(.openOrder(letter, id)))
        }
    }

    mutating func onKeyring(_ event: KeyringEvent, _ context: inout NodeContext) {
        switch event {
        case .order(nil, let id): context.reply(.failure(Self.unauthorized), to: id)
        case .order(let change?, let id):
            askAll(Query(request: id, change: change, waiting: []), &context)
        case .offered(let ring, let peer, let request):
            take(ring, from: peer, request, &context)
        case .sealed(let letter, let peer, let request):
            _ = context.send(.keyringOffer, request, letter, to: peer)
        }
    }

    /// First everybody is asked what it holds: what may be changed depends on it.
    private mutating func askAll(_ query: Query, _ context: inout NodeContext) {
        var query = query
        let id = context.nextID()
        let question = KeyringStateMessage(ring, wantsReply: true)
        for peer in context.peers.all where peer.isReachable {
            if context.send(question, id, to: peer.id) {
                query.waiting.append(peer.id)
            }
        }
        wait(for: query, id, &context)
    }

    private mutating func wait(for query: Query, _ id: UInt64, _ context: inout NodeContext) {
        queries[id] = query
        if query.waiting.isEmpty { return proceed(id, &context) }
        context.timers.add(.keyring(id), due: context.now.instant + Self.patience)
    }

    /// Who has not answered by now is not waited for any longer.
    mutating func due(_ id: UInt64, _ context: inout NodeContext) {
        guard queries[id] != nil else { return }
        proceed(id, &context)
    }

    /// Everybody has said what it holds: make the change, or report.
    private mutating func proceed(_ id: UInt64, _ context: inout NodeContext) {
        guard let query = queries.removeValue(forKey: id), let ring else {
            return
        }
        guard let change = query.change else {
            return context.reply(.keyring(report(ring, context)), to: query.request)
        }
        do throws(KeyringRefusal) {
            let next = try ring.changed(by: change, unconfirmed: unconfirmed(ring, context))
            if next != ring { become(next, why: "changed", &context) }
            offerToAll(next, query.request, &context)
        } catch {
            context.reply(.failure(Self.failure(error)), to: query.request)
        }
    }

    private mutating func offerToAll(
        _ ring: Keyring, _ request: RequestID, _ context: inout NodeContext
    ) {
        var query = Query(request: request, waiting: [])
        let id = context.nextID()
        for peer in context.peers.all where peer.isReachable && heard[peer.id]?.ring != ring {
            if offer(to: peer.id, id, &context) { query.waiting.append(peer.id) }
        }
        wait(for: query, id, &context)
    }

    /// False when the peer shares no key with this node.
    private mutating func offer(
        to peer: NodeID, _ request: UInt64, _ context: inout NodeContext
    ) -> Bool {
        guard let ring, let theirs = heard[peer]?.ring,
            theirs.version < ring.version, let key = ring.common(with: theirs.keys)
        else { return false }
        context.effects.append(.keyring(.seal(under: key, to: peer, request: request)))
        return true
    }

    private mutating func become(_ ring: Keyring, why: String, _ context: inout NodeContext) {
        self.ring = ring
        context.effects.append(.keyring(.become(ring)))
        context.log(
            .info, "keyring-\(why)",
            [
                "version": .count(ring.version.number), "primary": .of(ring.primary),
                "keys": .text(ring.keys.map(\.description).joined(separator: " ")),
            ])
    }

    /// A peer's ring; nil when its letter could not be opened. The newer ring wins.
    private mutating func take(
        _ ring: Keyring?, from peer: NodeID, _ request: UInt64, _ context: inout NodeContext
    ) {
        if let ring, let mine = self.ring, ring.version > mine.version {
            heard[peer] = .ring(ring)
            become(ring, why: "received", &context)
        }
        let state = KeyringStateMessage(self.ring, isFinal: true)
        _ = context.send(state, request, to: peer)
    }

    /// A peer's ring in a letter, which only the edge can open.
    mutating func onKeyringOffer(
        _ letter: UnsafeRawBufferPointer, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        context.effects.append(
            .keyring(.openOffer(Array(letter.prefix(1024)), from: peer, request: request)))
    }

    /// What a peer holds.
    mutating func onKeyringState(
        _ message: KeyringStateMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext
    ) {
        guard context.peers.position(of: peer) != nil else { return }
        heard[peer] = message.ring.map { .ring($0) } ?? .keyless
        let isNewer = message.ring.map { $0.version > ring?.version ?? $0.version } ?? false
        if message.wantsReply || isNewer && !message.isFinal {
            let state = KeyringStateMessage(ring, isFinal: message.wantsReply && !isNewer)
            _ = context.send(state, request, to: peer)
        }
        if !message.isFinal { offerOrComplain(peer, request, &context) }
        for id in queries.keys.sorted() {
            queries[id]?.waiting.removeAll { $0 == peer }
            if queries[id]?.waiting.isEmpty == true { proceed(id, &context) }
        }
    }

    private mutating func offerOrComplain(
        _ peer: NodeID, _ request: UInt64, _ context: inout NodeContext
    ) {
        guard let mine = ring, let theirs = heard[peer]?.ring,
            mine.common(with: theirs.keys) == nil
        else {
            _ = offer(to: peer, request, &context)
            return
        }
        context.log(
            .warning, "keyring-locked",
            [
                "peer": .text(context.name(of: peer)),
                "reason": .text(
                    "it holds \(theirs.keys.map(\.description)) and this node"
                        + " \(mine.keys.map(\.description)); neither can tell the other its keys"),
            ])
    }

    /// A connection to a peer stands: both say what they hold.
    mutating func tell(to peer: NodeID, _ context: inout NodeContext) {
        guard ring != nil else { return }
        _ = context.send(KeyringStateMessage(ring), context.nextID(), to: peer)
        _ = offer(to: peer, context.nextID(), &context)
    }

    /// Nobody waits for a peer that cannot be reached.
    mutating func lost(_ peer: NodeID, _ context: inout NodeContext) {
        for id in queries.keys.sorted()
        where queries[id]?.waiting.contains(peer) == true {
            queries[id]?.waiting.removeAll { $0 == peer }
            if queries[id]?.waiting.isEmpty == true { proceed(id, &context) }
        }
    }
}

/// What operators are told.
extension Keyrings {
    /// Members, or before there are any all nodes in sight, that are not known to hold the ring.
    private func unconfirmed(_ ring: Keyring, _ context: borrowing NodeContext) -> [String] {
        context.peers.all.filter { peer in
            (context.topology == nil || context.topology?.member(peer.id) != nil)
                && !(peer.isReachable && heard[peer.id]?.ring == ring)
        }.map(\.name)
    }

    private func report(_ ring: Keyring, _ context: borrowing NodeContext) -> KeyringReport {
        let own = KeyringReport.Node(
            id: context.id, name: context.configuration.name, standing: .current, ring: ring)
        return KeyringReport(
            ring: ring,
            nodes: [own]
                + context.peers.all.map { peer in
                    let heard = self.heard[peer.id]
                    return KeyringReport.Node(
                        id: peer.id, name: peer.name, standing: standing(of: peer, ring),
                        ring: heard?.ring)
                })
    }

    private func standing(of peer: PeerState, _ ring: Keyring) -> KeyringReport.Standing {
        guard peer.isReachable else { return .unreachable }
        switch heard[peer.id] {
        case nil: return .silent
        case .keyless: return .keyless
        case .ring(let theirs):
            if theirs == ring { return .current }
            return ring.common(with: theirs.keys) == nil ? .locked : .behind
        }
    }

    private static var keyless: Failure {
        Failure(
            .badRequest,
            "this node has no gossip key; start it with --gossip-key-file FILE")
    }

    private static var unauthorized: Failure {
        Failure(
            .unauthorized,
            "the change is sealed with a key that this node does not hold, or for another cluster;"
                + " nothing was changed")
    }

    private static func failure(_ refusal: KeyringRefusal) -> Failure {
        switch refusal {
        case .changedMeanwhile:
            Failure(.conflict, "the keyring was changed meanwhile; list it and try again")
        case .full:
            Failure(
                .badRequest,
                "the keyring holds \(Keyring.capacity) keys already, the most; remove one first")
        case .noSuchKey(let key): Failure(.badRequest, "the keyring holds no key \(key)")
        case .isPrimary(let key):
            Failure(
                .badRequest, "key \(key) seals what the cluster sends; use another one first")
        case .unconfirmed(let names):
            Failure(
                .unavailable,
                "\(names.joined(separator: ", ")) did not confirm the keyring as it is and would be"
                    + " cut off; nothing was changed (--force does it all the same)")
        }
    }
}
