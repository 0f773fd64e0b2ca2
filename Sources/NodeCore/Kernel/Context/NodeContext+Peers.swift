package import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Peer lookup, messaging and latency tracking for all components.
extension NodeContext {
    package func isOwner(of partition: Partition) -> Bool { routes.isLocallyOwned(partition) }

    /// Whether this node owns the partition and is not the destination of its move, so that it may
    /// answer alone.
    package func isEstablishedOwner(of partition: Partition) -> Bool {
        isOwner(of: partition) && topology?.move(of: partition)?.destination != id
    }

    /// Whether requests for the partition need a joint quorum (rule M2).
    func isJoint(_ partition: Partition) -> Bool { topology?.isJoint(partition) ?? false }

    func quorumRule(of partition: Partition) -> QuorumRule {
        topology?.quorumRule(of: partition) ?? .majority
    }

    /// Whether a request that was routed in `epoch` went to the owners that this node knows for the
    /// partition (rule M1). A node that is behind the sender cannot tell.
    package func admits(epoch: UInt64, for partition: Partition) -> Bool {
        epoch == self.epoch || configuration.plantedBugs.contains(.uncheckedEpochs)
            || epoch < self.epoch && epoch >= topology?.changedAt(partition) ?? 0
    }

    /// Whether a client that routed a request in `epoch` may coordinate it.
    func admitsClient(epoch: UInt64, for partition: Partition) -> Bool {
        admits(epoch: epoch, for: partition) && routes.ownerCount(of: partition) == minOwnerCount
            && splitBrainProblem == nil
    }

    package func isReachable(_ node: NodeID) -> Bool { node == id || peers.isReachable(node) }

    package func name(of node: NodeID) -> String {
        topology?.member(node)?.name ?? peers[node]?.name ?? node.short
    }

    /// Sends a message to a peer or to this node. A message to this node is delivered after the
    /// sending component returns. Returns false if the message definitely will not be sent.
    package func send<Message: DecodablePeerMessage>(
        _ message: Message, _ request: UInt64, to node: NodeID, deadline: Instant? = nil
    ) -> Bool {
        if node == id { return sendToSelf(Message.kind, message, request, deadline: deadline) }
        return send(Message.kind, request, message.encoded(), to: node, deadline: deadline)
    }

    /// Sends a message that has no body to a peer or to this node.
    package func send(_ kind: PeerMessageKind, _ request: UInt64, to node: NodeID) -> Bool {
        node == id ? sendToSelf(kind, nil, request) : send(kind, request, [], to: node)
    }

    private func sendToSelf(
        _ kind: PeerMessageKind, _ body: (any DecodablePeerMessage)?, _ request: UInt64,
        deadline: Instant? = nil
    ) -> Bool {
        let header = header(of: kind, request: request)
        emit(.message(kind, body, MessageEnvelope(header: header, sender: id, deadline: deadline)))
        return true
    }

    /// Appends an encoded message to the peer's outbox. Returns false if it definitely will not be
    /// sent.
    package func send(
        _ kind: PeerMessageKind, _ request: UInt64, _ body: [UInt8], to peer: NodeID,
        deadline: Instant? = nil
    ) -> Bool {
        guard let index = peers.connectedPeer(peer) else { return false }
        // The peer would close the link, and so fail everyone's requests.
        guard body.count <= FrameHeader.maxBodySize else {
            let reason = "a message of kind \(kind) has \(body.count) bytes, and was not sent"
            warn(of: PeerWarningKey(peer: peer, name: "frame-too-large"), reason)
            return false
        }
        let remaining = deadline.map { max(1, ($0 - now.instant).wholeMilliseconds) } ?? 0
        var header = header(of: kind, request: request)
        header.deadline = UInt32(clamping: remaining)
        return peers.all[index].outbox.append(header, body)
    }

    /// The peer's index in the peer table, if forwarded commands and their replies may be sent to
    /// it in batches.
    func paxosBatchPeer(_ node: NodeID) -> Int? {
        guard let index = peers.position(of: node) else { return nil }
        return peers.acceptsBatches(at: index) ? index : nil
    }

    /// Adds an item to a batch frame. Returns false if it definitely will not be sent.
    func add(_ item: [UInt8], _ kind: PeerMessageKind, _ id: UInt64, toPeerAt index: Int) -> Bool {
        item.withUnsafeBytes { peers.all[index].outbox.add(header(of: kind), kind, id, $0) }
    }

    /// Time since the last frame arrived from the peer.
    package func timeSinceLastFrame(from peer: NodeID) -> Duration {
        peers[peer].map { now.instant - $0.lastFrameAt } ?? .zero
    }

    package var quorumRoundTrip: Duration { peers.quorumRoundTrip }

    func recordReply(from owner: NodeID, after time: Duration) {
        peers.recordReply(from: owner, after: time)
    }

    /// Records that a request to the owner timed out. Repeated timeouts open its circuit breaker
    /// and alert the failure detector.
    package func recordTimeout(of owner: NodeID) {
        guard peers.recordTimeout(of: owner, now: now.instant) else { return }
        warn(of: PeerWarningKey(peer: owner, name: "peer-slow"))
        emit(.peerUnresponsive(owner))
    }

    /// Whether several consecutive requests to the peer have timed out, so its next reply is not
    /// worth waiting for.
    package func isUnresponsive(_ node: NodeID) -> Bool {
        peers[node]?.health.isAvoided(at: now.instant) ?? false
    }

    @inline(__always)
    func readRank(ofPeer peer: Int) -> Int { peers.readRank(at: peer, now: now.instant) }

    func sortedByPreference(_ owners: [NodeID]) -> [NodeID] {
        peers.sortedByPreference(owners, own: id, now: now.instant)
    }

    /// Builds a frame header with the current topology epoch.
    func header(of kind: PeerMessageKind, request: UInt64 = 0) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: request, epoch: epoch, clock: clock.latest.rawValue)
    }

    /// Counts and logs an invalid frame. The caller closes the connection.
    package func record(invalidFrame reason: String, from address: String) {
        metrics.invalidFrames += 1
        log(.warning, "invalid-frame", ["address": .text(address), "reason": .text(reason)])
    }

    /// Whether messages that can be postponed may be sent to the node, which may be this one.
    package func hasCapacity(toSendTo node: NodeID) -> Bool {
        node == id || peers[node]?.outbox.hasCapacity == true
    }
}

/// Queries about zones. The topology's record of a member's zone counts, not the member's current
/// `--zone`, because the replicas were placed by it (docs/design/replication.md).
extension NodeContext {
    /// This node's zone; empty if it has none or is not a member.
    var zone: String { topology?.member(id)?.zone ?? "" }

    /// Whether this node has a zone and the member is not in it.
    package func isInOtherZone(_ node: NodeID) -> Bool {
        !zone.isEmpty && topology?.member(node)?.zone != zone
    }

    /// The owners that count for a request at this level; nil if all of them do.
    func localQuorum(of partition: Partition, at level: GrepvineConsistency) -> LocalQuorum? {
        level == .localQuorum ? topology?.localQuorum(of: partition, in: zone) : nil
    }

    /// The number of replies that a request coordinated by this node needs.
    package func repliesNeeded(at level: GrepvineConsistency, for partition: Partition) -> Int {
        localQuorum(of: partition, at: level)?.size
            ?? topology?.repliesNeeded(at: level, for: partition) ?? 1
    }

    /// Whether this node reaches enough of the partition's owners for a request at this level.
    /// A recovering peer counts only at ONE.
    package func canServe(_ partition: Partition, at level: GrepvineConsistency) -> Bool {
        let owners = localQuorum(of: partition, at: level)?.owners
        let reachable = (owners ?? topology?.owners(of: partition) ?? []).count { owner in
            guard let peer = peers.position(of: owner) else { return owner == id }
            return peers.isReachable(at: peer)
                && (level == .one || !peers.all[peer].recovering.contains(partition))
        }
        return reachable >= repliesNeeded(at: level, for: partition)
    }

    /// Describes a `--zone` or `--host-label` that contradicts the placement of this node's
    /// replicas; nil if there is none. A host label may change, as it does in containers, unless it
    /// becomes that of another member.
    package var locationProblem: String? {
        guard let topology, topology.members.count > 1, let member = topology.member(id) else {
            return nil
        }
        // The topology may have a label as it was gossiped.
        func matches(_ label: String, _ other: String) -> Bool {
            let limit = GossipLimit.maxLabelLength
            return label.truncated(toBytes: limit) == other.truncated(toBytes: limit)
        }
        func describe(_ flag: String, _ current: String, _ recorded: String) -> String {
            "\(flag) is \"\(current)\", but this node's replicas are placed for \"\(recorded)\";"
                + " restore that value, or let the node leave and join again"
        }
        if !matches(configuration.zone, member.zone) {
            return describe("--zone", configuration.zone, member.zone)
        }
        guard !configuration.host.isEmpty, !matches(configuration.host, member.host),
            topology.members.contains(where: { matches($0.host, configuration.host) })
        else { return nil }
        return describe("--host-label", configuration.host, member.host)
    }
}

extension NodeContext {
    /// Advances the clock for a proposer that keeps losing. A prepare waits only for lower ballots,
    /// so a node that is nearer or has a faster clock could otherwise starve it. The lead stays
    /// within the tolerated clock skew.
    func takeLead(afterConflicts conflicts: Int) {
        guard conflicts >= 2 else { return }
        let limit = Duration.milliseconds(50 * min(max(1, conflicts - 3), 4)) + quorumRoundTrip
        let lead = Backoff(from: quorumRoundTrip, to: limit).delay(doublings: 2 * conflicts - 2)
        clock.advance(HybridTimestamp(now.wall + lead))
    }
}
