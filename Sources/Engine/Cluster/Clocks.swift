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
    mutating func compare(_ ground: inout Ground) {
        guard next <= ground.now.instant else { return }
        next = ground.now.instant + Self.clockInterval
        ground.time.members = ground.topology?.members.count ?? 0
        ground.time.forget { ground.peers[$0] == nil }
        for peer in ground.peers.all where peer.isLinked { ask(of: peer.id, &ground) }
        ground.time.look(at: ground.now.instant)
        if ground.endWaitForTime() { ground.events.append(.metadata) }
        tell(&ground)
        renewBootEpoch(&ground)
    }

    mutating func ask(of peer: NodeID, _ ground: inout Ground) {
        let number = ground.nextID()
        asked[peer] =
            (asked[peer] ?? []).suffix(Self.mostAsked - 1) + [(number, ground.now.instant)]
        _ = ground.send(ClockMessage(), number, to: peer)
    }

    /// The peer has let questions wait for so long: nothing comes through, whatever the connection
    /// looks like.
    func isSilent(_ peer: NodeID, for span: Duration, now: Instant) -> Bool {
        asked[peer]?.first.map { now - $0.at > span } ?? false
    }

    mutating func onClock(_ request: UInt64, to peer: NodeID, _ ground: inout Ground) {
        let message = ClockReplyMessage(ground.time.reading(at: ground.now.instant))
        _ = ground.send(message, request, to: peer)
    }

    mutating func onClockReply(
        _ message: ClockReplyMessage, to number: UInt64, stamp: HybridClock, from peer: NodeID,
        _ ground: inout Ground
    ) {
        guard let place = self.asked[peer]?.firstIndex(where: { $0.number == number }),
            let asked = self.asked[peer]?[place]
        else { return }
        self.asked[peer]?.removeFirst(place + 1)
        // Stamps of a cluster whose clocks were all ahead are legal, and stay above its time.
        if !ground.time.isKnown, message.reading.believed != nil { ground.clock.follow(stamp) }
        ground.time.learn(message.reading, of: peer, asked: asked.at, at: ground.now.instant)
        if ground.endWaitForTime() { ground.events.append(.metadata) }
    }

    /// Says whose clock is wrong, by how much, and what to do: once a minute.
    private mutating func tell(_ ground: inout Ground) {
        guard nextWarning <= ground.now.instant, ground.time.isKnown else { return }
        var wrong: [(name: String, error: Duration)] = []
        if ground.time.error.isWrongClock {
            wrong.append((ground.configuration.name, ground.time.error))
        }
        for peer in ground.peers.all {
            guard let error = ground.time.error(of: peer.id), error.isWrongClock
            else { continue }
            wrong.append((peer.name, error))
        }
        guard !wrong.isEmpty else { return }
        nextWarning = ground.now.instant + .seconds(60)
        for (name, error) in wrong {
            ground.log(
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
    private mutating func renewBootEpoch(_ ground: inout Ground) {
        guard ground.bootEpoch > ground.latestBootEpoch else { return }
        let earlier = ground.bootEpoch
        ground.bootEpoch = UInt64(max(1, ground.now.wall.milliseconds))
        ground.clock.rename(origin: Ground.origin(ground.id, ground.bootEpoch))
        ground.persist()
        ground.log(
            .warning, "boot-epoch-renewed",
            [
                "earlier": .count(Int(clamping: earlier)),
                "bootEpoch": .count(Int(clamping: ground.bootEpoch)),
            ])
        ground.gossip.adopt(bootEpoch: ground.bootEpoch, now: ground.now.instant)
    }
}

extension Duration {
    /// Whether this clock error exceeds the tolerance: stamps so far ahead are refused (V3).
    var isWrongClock: Bool {
        self > VersionClock.tolerance || self < .zero - VersionClock.tolerance
    }

    var magnitude: Duration { self < .zero ? .zero - self : self }
}
