package import GrepvineDistCore
package import GrepvineNodeCore

/// Keeps the gossip keyring in sync across the cluster, and serves operators' requests to list or
/// change it.
package struct KeyringSync {
    /// An operator's list or change request that is waiting for replies from peers.
    struct PendingRequest {
        let request: RequestID
        /// The change to apply once the peers have reported their keyrings; nil if only a report
        /// remains to be sent.
        var change: KeyringChange?
        /// Peers that have not replied yet.
        var waiting: [NodeID] = []
    }

    /// Maximum number of concurrent operator requests; further ones are rejected (rule W6).
    static let maxPendingRequests = 16

    package var ring: KeyringMetadata?
    /// The last reported state of each peer. Never iterated, so its order cannot affect
    /// determinism.
    var peerKeyrings: [NodeID: KeyringStateMessage] = [:]
    var queries: [UInt64: PendingRequest] = [:]

    package init() {}
}

/// Key rotation (rule S6). One node applies a change and offers the new keyring to all others. A
/// node that was down reports its keyring when it reconnects and is offered the newer one. Keyrings
/// are encrypted with a key that both nodes hold.
extension KeyringSync {
    private static var timeout: Duration { .milliseconds(1500) }

    package mutating func handleKeyring(
        _ request: KeyringRequest, _ id: RequestID, _ context: NodeContext
    ) {
        guard ring != nil else {
            return context.reply(.failure(Self.keyless), to: id)
        }
        guard queries.count < Self.maxPendingRequests else {
            let text =
                "too many keyring requests in progress, the limit is \(Self.maxPendingRequests)"
            return context.reply(.failure(.notApplied(.overloaded, text)), to: id)
        }
        switch request {
        case .list: pollPeers(PendingRequest(request: id), context)
        case .change(let envelope): context.perform(.keyring(.decryptChange(envelope, id)))
        }
    }

    package mutating func handleKeyring(_ event: KeyVaultResult, _ context: NodeContext) {
        switch event {
        case .changeDecrypted(nil, let id): context.reply(.failure(Self.unauthorized), to: id)
        case .changeDecrypted(let change?, let id):
            pollPeers(PendingRequest(request: id, change: change), context)
        case .offerDecrypted(let ring, let peer, let request):
            handleOffer(ring, from: peer, request, context)
        case .offerEncrypted(let envelope, let peer, let request):
            _ = context.send(.keyringOffer, request, envelope, to: peer)
        }
    }

    /// Requests the keyring state of all reachable peers, which determines whether a change is
    /// safe.
    private mutating func pollPeers(_ query: PendingRequest, _ context: NodeContext) {
        var query = query
        let id = context.nextID()
        let message = KeyringStateMessage(ring: ring, wantsReply: true)
        for peer in context.peers.all where peer.isReachable {
            if context.send(message, id, to: peer.id) { query.waiting.append(peer.id) }
        }
        wait(for: query, id, context)
    }

    private mutating func wait(for query: PendingRequest, _ id: UInt64, _ context: NodeContext) {
        queries[id] = query
        if query.waiting.isEmpty { return proceed(id, context) }
        context.timers.add(.keyring(KeyringRequestID(id)), due: context.now.instant + Self.timeout)
    }

    /// Continues a request without the peers that have not replied in time.
    package mutating func handleTimeout(_ id: KeyringRequestID, _ context: NodeContext) {
        proceed(id.number, context)
    }

    /// Continues an operator's request once the wait for peers is over: applies its keyring change,
    /// or replies with the keyring report if no change is left to apply.
    private mutating func proceed(_ id: UInt64, _ context: NodeContext) {
        guard let query = queries.removeValue(forKey: id), let ring else {
            return
        }
        guard let change = query.change else {
            return context.reply(.keyring(report(ring, context)), to: query.request)
        }
        do throws(KeyringChangeError) {
            let next = try ring.changed(by: change, unconfirmed: unconfirmed(ring, context))
            if next != ring { install(next, cause: "changed", context) }
            offerToAll(next, query.request, context)
        } catch {
            context.reply(.failure(Self.failure(error)), to: query.request)
        }
    }

    private mutating func offerToAll(
        _ ring: KeyringMetadata, _ request: RequestID, _ context: NodeContext
    ) {
        var query = PendingRequest(request: request)
        let id = context.nextID()
        for peer in context.peers.all where peer.isReachable && peerKeyrings[peer.id]?.ring != ring
        {
            if offer(to: peer.id, id, context) { query.waiting.append(peer.id) }
        }
        wait(for: query, id, context)
    }

    /// Offers this node's keyring to a peer that has an older one. Returns false if the peer's
    /// keyring is unknown, is not older or shares no key with it.
    private mutating func offer(
        to peer: NodeID, _ request: UInt64, _ context: NodeContext
    ) -> Bool {
        guard let ring, let theirs = peerKeyrings[peer]?.ring,
            theirs.version < ring.version, let key = ring.sharedKey(with: theirs.keys)
        else { return false }
        context.perform(.keyring(.encryptOffer(under: key, to: peer, request: request)))
        return true
    }

    private mutating func install(_ ring: KeyringMetadata, cause: String, _ context: NodeContext) {
        self.ring = ring
        context.perform(.keyring(.install(ring)))
        context.log(
            .info, "keyring-\(cause)",
            [
                "version": .count(ring.version.number), "primary": .of(ring.primary),
                "keys": .text(ring.keys.map(\.description).joined(separator: " ")),
            ])
    }

    /// Installs a peer's keyring if it is newer, and replies with this node's state. `ring` is nil
    /// if decryption failed.
    private mutating func handleOffer(
        _ ring: KeyringMetadata?, from peer: NodeID, _ request: UInt64, _ context: NodeContext
    ) {
        if let ring, let mine = self.ring, ring.version > mine.version {
            peerKeyrings[peer] = KeyringStateMessage(ring: ring)
            install(ring, cause: "received", context)
        }
        let state = KeyringStateMessage(ring: self.ring, isFinal: true)
        _ = context.send(state, request, to: peer)
    }

    /// Passes a peer's encrypted keyring to the runtime for decryption.
    package mutating func handleKeyringOffer(
        _ envelope: RawSpan, _ request: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        let bytes = [UInt8](copying: envelope.extracting(first: 1024))
        context.perform(.keyring(.decryptOffer(bytes, from: peer, request: request)))
    }

    /// Records a peer's keyring state, and starts an exchange if either side has a newer keyring.
    package mutating func handleKeyringState(
        _ message: KeyringStateMessage, _ request: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        guard context.peers.position(of: peer) != nil else { return }
        peerKeyrings[peer] = message
        let isNewer = message.ring.map { $0.version > ring?.version ?? $0.version } ?? false
        if message.wantsReply || isNewer && !message.isFinal {
            let state = KeyringStateMessage(ring: ring, isFinal: message.wantsReply && !isNewer)
            _ = context.send(state, request, to: peer)
        }
        if !message.isFinal { offerOrWarn(peer, request, context) }
        stopWaiting(for: peer, context)
    }

    private mutating func offerOrWarn(_ peer: NodeID, _ request: UInt64, _ context: NodeContext) {
        guard let mine = ring, let theirs = peerKeyrings[peer]?.ring,
            mine.sharedKey(with: theirs.keys) == nil
        else {
            _ = offer(to: peer, request, context)
            return
        }
        context.log(
            .warning, "keyring-no-common-key",
            [
                "peer": .text(context.name(of: peer)),
                "reason": .text(
                    "the peer has keys \(theirs.keys.map(\.description)) and this node"
                        + " has \(mine.keys.map(\.description)); keyrings cannot be exchanged"
                        + " without a common key"),
            ])
    }

    /// Sends this node's keyring version and key IDs to a newly connected peer, and the encrypted
    /// keyring itself if the peer is known to have an older one.
    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        guard ring != nil else { return }
        _ = context.send(KeyringStateMessage(ring: ring), context.nextID(), to: peer)
        _ = offer(to: peer, context.nextID(), context)
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        stopWaiting(for: peer, context)
    }

    /// Stops waiting for a peer that has replied or disconnected.
    private mutating func stopWaiting(for peer: NodeID, _ context: NodeContext) {
        for id in queries.keys.sorted()
        where queries[id]?.waiting.contains(peer) == true {
            queries[id]?.waiting.removeAll { $0 == peer }
            if queries[id]?.waiting.isEmpty == true { proceed(id, context) }
        }
    }
}

/// Reports and errors for operators.
extension KeyringSync {
    /// Names of the members that are unreachable or not known to have this keyring. Before a
    /// cluster forms, all peers count as members.
    private func unconfirmed(_ ring: KeyringMetadata, _ context: NodeContext) -> [String] {
        context.peers.all.filter { peer in
            (context.topology == nil || context.topology?.member(peer.id) != nil)
                && !(peer.isReachable && peerKeyrings[peer.id]?.ring == ring)
        }.map(\.name)
    }

    private func report(_ ring: KeyringMetadata, _ context: NodeContext) -> KeyringReport {
        let own = KeyringReport.NodeStatus(
            id: context.id, name: context.configuration.name, state: .current, ring: ring)
        let peers = context.peers.all.map { peer in
            KeyringReport.NodeStatus(
                id: peer.id, name: peer.name, state: syncState(of: peer, ring),
                ring: peerKeyrings[peer.id]?.ring)
        }
        return KeyringReport(ring: ring, nodes: [own] + peers)
    }

    private func syncState(of peer: PeerState, _ ring: KeyringMetadata) -> KeyringReport.SyncState {
        guard peer.isReachable else { return .unreachable }
        guard let reported = peerKeyrings[peer.id] else { return .silent }
        guard let theirs = reported.ring else { return .keyless }
        if theirs == ring { return .current }
        return ring.sharedKey(with: theirs.keys) == nil ? .locked : .behind
    }

    private static let keyless = GrepvineError.notApplied(
        .badRequest, "this node has no gossip key; start it with --gossip-key-file FILE")

    private static let unauthorized = GrepvineError.notApplied(
        .unauthorized,
        "the keyring change is encrypted with an unknown key or for another cluster;"
            + " nothing was changed")

    private static func failure(_ error: KeyringChangeError) -> GrepvineError {
        switch error {
        case .versionMismatch:
            .notApplied(.conflict, "the keyring was changed concurrently; list it and try again")
        case .versionExhausted:
            .notApplied(
                .badRequest, "the keyring's version is at its limit, 2^62; nothing was changed")
        case .full:
            .notApplied(
                .badRequest,
                "the keyring is full, the limit is \(KeyringMetadata.capacity) keys;"
                    + " remove one first"
            )
        case .noSuchKey(let key):
            .notApplied(.badRequest, "key \(key) is not in the keyring")
        case .isPrimary(let key):
            .notApplied(
                .badRequest, "cannot remove the primary key \(key); make another key primary first")
        case .unconfirmed(let names):
            .notApplied(
                .unavailable,
                "\(names.joined(separator: ", ")) did not confirm the current keyring and"
                    + " could be locked out of gossip (override with --force); nothing was"
                    + " changed")
        }
    }
}
