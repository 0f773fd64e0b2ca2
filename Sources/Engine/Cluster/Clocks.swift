import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Compares this node's wall clock with those of the other members.
struct Clocks {
    var next = Instant.start
    var nextWarning = Instant.start
    /// The most recent unanswered time requests to each peer. Replies are matched by request ID:
    /// pairing a late reply with a newer request would understate the round trip and make a correct
    /// clock look skewed.
    var asked: [NodeID: [(number: UInt64, at: Instant)]] = [:]
}

/// Members follow the time of the majority, so the cluster tolerates a wrong clock (decision 0031).
extension Clocks {
    /// Interval between time requests to each peer.
    private static let clockInterval = Duration.seconds(1)
    private static let mostAsked = 8

    /// Requests the time from all connected peers if the poll interval has elapsed.
    mutating func compare(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard next <= context.now.instant else { return }
        next = context.now.instant + Self.clockInterval
        context.time.members = context.topology?.members.count ?? 0
        context.time.forget { context.peers[$0] == nil }
        for peer in context.peers.all where peer.isLinked { ask(of: peer.id, &context) }
        context.time.look(at: context.now.instant)
        if replica.endWaitForTime(context) { context.events.append(.metadata) }
        tell(&context)
        renewBootEpoch(&context)
    }

    mutating func ask(of peer: NodeID, _ context: inout NodeContext) {
        let number = context.nextID()
        asked[peer] =
            (asked[peer] ?? []).suffix(Self.mostAsked - 1) + [(number, context.now.instant)]
        _ = context.send(ClockMessage(), number, to: peer)
    }

    /// Whether a time request to the peer has been unanswered for longer than `duration`. This
    /// detects a connection that is open but delivers nothing.
    func isSilent(_ peer: NodeID, for span: Duration, now: Instant) -> Bool {
        asked[peer]?.first.map { now - $0.at > span } ?? false
    }

    mutating func onClock(_ request: UInt64, to peer: NodeID, _ context: inout NodeContext) {
        let message = ClockReplyMessage(context.time.reading(at: context.now.instant))
        _ = context.send(message, request, to: peer)
    }

    mutating func onClockReply(
        _ message: ClockReplyMessage, to number: UInt64, stamp: HybridClock, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let place = self.asked[peer]?.firstIndex(where: { $0.number == number }),
            let asked = self.asked[peer]?[place]
        else { return }
        self.asked[peer]?.removeFirst(place + 1)
        // If all clocks were once ahead, valid timestamps may exceed the cluster time, so a
        // starting node adopts the peer's latest timestamp too.
        if !context.time.isKnown, message.reading.believed != nil { context.clock.follow(stamp) }
        context.time.learn(message.reading, of: peer, asked: asked.at, at: context.now.instant)
        if replica.endWaitForTime(context) { context.events.append(.metadata) }
    }

    /// Logs a warning, at most once a minute, for each member whose clock skew exceeds the
    /// tolerance.
    private mutating func tell(_ context: inout NodeContext) {
        guard nextWarning <= context.now.instant, context.time.isKnown else { return }
        var wrong: [(name: String, error: Duration)] = []
        if context.time.error.isWrongClock {
            wrong.append((context.configuration.name, context.time.error))
        }
        for peer in context.peers.all {
            guard let error = context.time.error(of: peer.id), error.isWrongClock
            else { continue }
            wrong.append((peer.name, error))
        }
        guard !wrong.isEmpty else { return }
        nextWarning = context.now.instant + .seconds(60)
        for (name, error) in wrong {
            context.log(
                .warning, "clock-skew",
                [
                    "member": .text(name), "milliseconds": .count(Int(error.wholeMilliseconds)),
                    "hint": .text(
                        "this member's wall clock is "
                            + (error > .zero ? "ahead of" : "behind")
                            + " the cluster time, so it rejects writes; check its time"
                                + " synchronisation (NTP)"),
                ])
        }
    }

    /// Replaces a boot epoch that lies too far in the future with the current time. Such an epoch
    /// results from starting with a clock that was days ahead, and peers reject it.
    private mutating func renewBootEpoch(_ context: inout NodeContext) {
        guard context.bootEpoch > context.latestBootEpoch else { return }
        let earlier = context.bootEpoch
        context.bootEpoch = UInt64(max(1, context.now.wall.milliseconds))
        context.clock.rename(origin: NodeContext.origin(context.id, context.bootEpoch))
        context.persist()
        context.log(
            .warning, "boot-epoch-renewed",
            [
                "previous": .count(Int(clamping: earlier)),
                "bootEpoch": .count(Int(clamping: context.bootEpoch)),
            ])
        context.gossip.adopt(bootEpoch: context.bootEpoch, now: context.now.instant)
    }
}

extension Duration {
    /// Whether this clock offset, ahead or behind, exceeds the tolerance beyond which future
    /// timestamps are rejected (V3).
    var isWrongClock: Bool {
        self > VersionClock.tolerance || self < .zero - VersionClock.tolerance
    }

    var magnitude: Duration { self < .zero ? .zero - self : self }
}
