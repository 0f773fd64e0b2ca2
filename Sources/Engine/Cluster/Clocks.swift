import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// When clocks were and will be compared.
struct Clocks {
    var next = Instant.start
    var nextWarning = Instant.start
    /// The latest questions to each peer that have no answer yet. Each answer counts for its own:
    /// a late one would be taken for a quick one to a later question, and a right clock for a wrong
    /// one.
    var asked: [NodeID: [(number: UInt64, at: Instant)]] = [:]
}

/// Members compare their wall clocks, so that one that is wrong harms nobody
/// (docs/decisions/0031).
extension Clocks {
    /// How often every other member is asked for its time.
    private static let clockInterval = Duration.seconds(1)
    private static let mostAsked = 8

    /// Asks for the time of one peer, or of all when the last time is a while ago.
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

    /// The peer has let questions wait for so long: nothing comes through, whatever the connection
    /// looks like.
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
        // Stamps of a cluster whose clocks were all ahead are legal, and stay above its time.
        if !context.time.isKnown, message.reading.believed != nil { context.clock.follow(stamp) }
        context.time.learn(message.reading, of: peer, asked: asked.at, at: context.now.instant)
        if replica.endWaitForTime(context) { context.events.append(.metadata) }
    }

    /// Says whose clock is wrong, by how much, and what to do: once a minute.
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
                .warning, "clock-wrong",
                [
                    "member": .text(name), "milliseconds": .count(Int(error.wholeMilliseconds)),
                    "hint": .text(
                        "the wall clock of this member is "
                            + (error > .zero ? "ahead of" : "behind")
                            + " the others; it takes no writes until it is set right; see to its"
                            + " time service"),
                ])
        }
    }

    /// A start with a clock that was days ahead leaves a boot epoch that nobody believes. Once this
    /// node knows better it takes one of now.
    private mutating func renewBootEpoch(_ context: inout NodeContext) {
        guard context.bootEpoch > context.latestBootEpoch else { return }
        let earlier = context.bootEpoch
        context.bootEpoch = UInt64(max(1, context.now.wall.milliseconds))
        context.clock.rename(origin: NodeContext.origin(context.id, context.bootEpoch))
        context.persist()
        context.log(
            .warning, "boot-epoch-renewed",
            [
                "earlier": .count(Int(clamping: earlier)),
                "bootEpoch": .count(Int(clamping: context.bootEpoch)),
            ])
        context.gossip.adopt(bootEpoch: context.bootEpoch, now: context.now.instant)
    }
}

extension Duration {
    /// Whether this clock error exceeds the tolerance: stamps so far ahead are refused (V3).
    var isWrongClock: Bool {
        self > VersionClock.tolerance || self < .zero - VersionClock.tolerance
    }

    var magnitude: Duration { self < .zero ? .zero - self : self }
}
