package import GrepvineDistCore

/// The observed backlog of this node's two connections with a peer (docs/design/replication.md).
///
/// A connection delivers its frames in order, so a reply shows that all earlier requests have
/// arrived, and so have the replies that the peer gave to them.
struct LinkProgress {
    /// When the latest request was sent that the peer has answered.
    fileprivate var answeredUntil = Instant.start
    /// The link counts as delivering until this time, after either end has got part of a frame.
    fileprivate var deliversUntil = Instant.start
    /// No `partialFrame` is sent before this time.
    fileprivate var nextNotice = Instant.start
}

/// Timeouts that allow for a slow link (rule A4).
extension NodeContext {
    /// Records that bytes from the peer have arrived which do not complete a frame.
    package func recordPartialFrame(from peer: NodeID) {
        guard let index = peers.position(of: peer) else { return }
        peers.all[index].lastFrameAt = now.instant
        recordDelivery(at: index)
        guard peers.all[index].link.nextNotice <= now.instant else { return }
        peers.all[index].link.nextNotice = now.instant + timeouts.retry / 4
        _ = send(.partialFrame, 0, to: peer)
    }

    package func recordDelivery(at index: Int) {
        guard !configuration.plantedBugs.contains(.fixedDeadlines) else { return }
        peers.all[index].link.deliversUntil = now.instant + timeouts.retry * 4
    }

    /// Records the reply to a request that was sent only once, at `sentAt`.
    func recordAnswer(from peer: NodeID, sentAt: Instant) {
        guard let index = peers.position(of: peer) else { return }
        peers.all[index].link.answeredUntil = max(peers.all[index].link.answeredUntil, sentAt)
    }

    /// Whether the peer has answered a request that was sent after `time`.
    func hasAnswered(_ peer: NodeID, after time: Instant) -> Bool {
        peers.position(of: peer).map { peers.all[$0].link.answeredUntil > time } ?? false
    }

    /// Whether either end of the link has recently received part of a frame.
    func isDelivering(_ peer: NodeID) -> Bool {
        peers.position(of: peer).map { now.instant < peers.all[$0].link.deliversUntil } ?? false
    }

    /// The time against which to check the deadline of a message from the peer. It is the current
    /// time, except that it lags by the link's backlog for as long as the link delivers bytes.
    package func linkTime(of peer: NodeID) -> Instant {
        guard isDelivering(peer), let index = peers.position(of: peer) else { return now.instant }
        return peers.all[index].link.answeredUntil
    }

    /// Whether a request that was sent one retry interval ago, or its reply, may still be in
    /// transit. Sending it again would only lengthen the backlog.
    func isBacklogged(_ peer: NodeID) -> Bool {
        linkTime(of: peer) <= now.instant - timeouts.retry
    }
}
