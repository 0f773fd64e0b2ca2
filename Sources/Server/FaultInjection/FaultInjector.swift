package import GrepvineDistCore

/// Decides which datagrams and frames are dropped, delayed or duplicated. The injector is
/// deterministic: the caller supplies the time, and randomness comes from a seed. It computes
/// delivery times but does not queue traffic; `FaultFilter` does.
package struct FaultInjector: Sendable {
    /// The direction of traffic, as seen from this node.
    package enum Direction: UInt8, CaseIterable, Sendable {
        case incoming = 1
        case outgoing = 2
    }

    /// The kind of message being judged. Frames on a connection stay in order even when delayed;
    /// datagrams may be reordered.
    package enum TrafficKind: Sendable {
        case datagram
        case frame
    }

    /// The decision for one datagram or frame: how many copies to deliver, and when.
    package struct Verdict: Hashable, Sendable {
        /// The number of copies to deliver: 0 (dropped), 1, or 2 (duplicated).
        package var copies: Int
        /// The delivery time, or nil to deliver immediately.
        package var due: Instant?

        package static let pass = Verdict(copies: 1)
        package static let dropped = Verdict(copies: 0)
    }

    /// The traffic that a rule applies to: one peer in one direction. A nil peer matches every peer
    /// without a rule of its own.
    package struct Flow: Hashable, Comparable, Sendable {
        package var peer: NodeID?
        package var direction: Direction

        package static func < (left: Flow, right: Flow) -> Bool {
            switch (left.peer, right.peer) {
            case (let left?, let right?) where left != right: left < right
            case (nil, _?): true
            case (_?, nil): false
            default: left.direction.rawValue < right.direction.rawValue
            }
        }
    }

    /// The faults to inject into one direction of the traffic with a peer, with an optional expiry
    /// time.
    package struct Rule: Hashable, Sendable {
        package var faults: LinkFaults
        package var expiry: Instant?
    }

    package private(set) var rules: [Flow: Rule] = [:]
    package private(set) var counts = ChaosCounts()
    /// The delivery time of the last delayed frame, per peer and direction. Later frames are not
    /// delivered before it.
    private var lastDue: [Flow: Instant] = [:]
    private var random: SeededGenerator

    package init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    package mutating func set(_ faults: LinkFaults, on flow: Flow, until expiry: Instant?) {
        rules[flow] = Rule(faults: faults, expiry: expiry)
    }

    /// Removes the rules for `peer`, or all rules if `peer` is nil.
    package mutating func heal(_ peer: NodeID?) {
        rules = peer == nil ? [:] : rules.filter { $0.key.peer != peer }
    }

    /// Removes the expired fault rules and returns the peer and direction of each.
    package mutating func expire(_ now: Instant) -> [Flow] {
        lastDue = lastDue.filter { $0.value > now }
        let expired = rules.filter { $0.value.expiry.map { $0 <= now } ?? false }.keys.sorted()
        for flow in expired { rules[flow] = nil }
        return expired
    }

    package var nextExpiry: Instant { rules.values.compactMap(\.expiry).min() ?? .distantFuture }

    /// Returns whether each message to or from `peer` in this direction must go through `verdict`,
    /// because a fault rule applies or an earlier frame is still delayed.
    package func affects(_ peer: NodeID?, _ direction: Direction, _ now: Instant) -> Bool {
        if rules.isEmpty && lastDue.isEmpty { return false }
        return faults(peer, direction) != nil
            || lastDue[Flow(peer: peer, direction: direction)].map { $0 > now } ?? false
    }

    /// Returns whether a rule cuts the link to `peer` in either direction. A TCP connection needs
    /// both.
    package func isCut(_ peer: NodeID) -> Bool {
        Direction.allCases.contains { faults(peer, $0)?.isCut ?? false }
    }

    /// Decides whether to drop, delay or duplicate one message sent or received at `now`. Pass a
    /// nil peer if the remote end is not a known peer.
    package mutating func verdict(
        of kind: TrafficKind, _ peer: NodeID?, _ direction: Direction, now: Instant
    ) -> Verdict {
        let faults = faults(peer, direction) ?? .none
        if faults.isCut || faults.drop.sample(&random) {
            counts.dropped += 1
            return .dropped
        }
        var due = now + delay(faults)
        if kind == .frame {
            let flow = Flow(peer: peer, direction: direction)
            due = max(due, lastDue[flow] ?? due)
            lastDue[flow] = due > now ? due : nil
        }
        if due > now { counts.delayed += 1 }
        let isDuplicated = faults.duplicate.sample(&random)
        if isDuplicated { counts.duplicated += 1 }
        return Verdict(copies: isDuplicated ? 2 : 1, due: due > now ? due : nil)
    }

    private func faults(_ peer: NodeID?, _ direction: Direction) -> LinkFaults? {
        (rules[Flow(peer: peer, direction: direction)]
            ?? rules[Flow(peer: nil, direction: direction)])?.faults
    }

    private mutating func delay(_ faults: LinkFaults) -> Duration {
        let jitter = faults.jitter.wholeNanoseconds
        guard jitter > 0 else { return faults.delay }
        let span = UInt64(jitter) * 2 + 1
        let offset = Int64(random.next() % span) - jitter
        return max(.zero, faults.delay + .nanoseconds(offset))
    }
}

extension ChaosDirections {
    package var injectorDirections: [FaultInjector.Direction] {
        FaultInjector.Direction.allCases.filter {
            contains(ChaosDirections(rawValue: $0.rawValue))
        }
    }
}
