import GrepvineDistCore
import GrepvineGossip

/// Deterministic simulation of the gossip protocol alone. It runs the production `Membership` state
/// machines on one thread, and is light enough for a thousand members.
final class GossipSimulator {
    /// A timer or a message delivery in the simulated cluster.
    enum SimulatedEvent {
        case wake(node: Int, at: Int64)
        case datagram([UInt8], from: Int, to: Int)
        case stream([UInt8], from: Int, to: Int)
    }

    /// The queued messages of a stalled node, whose timers run but which processes no messages.
    /// This models CPU exhaustion (Lifeguard §III). Outgoing messages are delayed, and incoming
    /// ones are dropped once the socket buffer is full.
    struct Stall {
        var outgoing: [(effect: GossipEffect, node: Int)] = []
        var incoming: [SimulatedEvent] = []
        static let maxBuffered = 256
    }

    let configuration: GossipConfiguration
    private(set) var now: Int64 = 1_000_000_000
    private(set) var nodes: [Membership?]
    private(set) var bootEpochs: [UInt64]
    /// Each node's side of the network partition. Messages are delivered only within a group.
    var groups: [Int]
    /// Probability that a datagram is dropped. `delay` is the range of latencies in nanoseconds.
    var loss = 0.0
    var delay: ClosedRange<Int64> = 100_000...1_000_000
    /// Whether nodes also have TCP connections to each other.
    let hasStreams: Bool
    /// Called with the observer's index for every membership change that a node detects.
    var onChange: (Int, MemberEvent) -> Void = { _, _ in }
    private var stalls: [Int: Stall] = [:]
    private var wakes: [Int64]
    private var queue = EventQueue<SimulatedEvent>()
    private var random: SeededGenerator

    init(_ count: Int, configuration: GossipConfiguration, seed: UInt64, hasStreams: Bool = true) {
        self.configuration = configuration
        self.hasStreams = hasStreams
        random = SeededGenerator(seed: seed)
        nodes = Array(repeating: nil, count: count)
        bootEpochs = Array(repeating: 0, count: count)
        groups = Array(repeating: 0, count: count)
        wakes = Array(repeating: .max, count: count)
    }

    static func id(_ index: Int) -> NodeID {
        NodeID(high: FastHash.fold(UInt64(index) &+ 1, 0x9e37_79b9_7f4a_7c15), low: UInt64(index))
    }

    static func address(_ index: Int) -> GrepvineAddress {
        GrepvineAddress(host: "10.0.\(index / 250).\(index % 250)", port: UInt16(7000 + index))
    }

    static func index(of id: NodeID) -> Int { Int(id.low) }

    private func membershipUpdate(_ index: Int, _ state: MemberState) -> MembershipUpdate {
        MembershipUpdate(
            id: Self.id(index), name: "node-\(index)", address: Self.address(index),
            state: state,
            versionedMetadata: VersionedMetadata(version: 1, metadata: Self.metadata))
    }

    /// The metadata of every node, which is a member of a formed cluster.
    private static var metadata: MemberMetadata {
        var metadata = MemberMetadata()
        metadata.clusterID = NodeID(high: 1, low: 1)
        return metadata
    }

    /// Starts a node with these seeds and with the members that it persisted in a previous boot.
    func start(_ index: Int, seeds: [Int] = [], remembering updates: [MembershipUpdate] = []) {
        bootEpochs[index] += 1
        let node = Membership(
            identity: MemberIdentity(id: Self.id(index), bootEpoch: bootEpochs[index]),
            name: "node-\(index)",
            address: Self.address(index), cluster: "simulated", metadata: Self.metadata,
            configuration: configuration, seeds: seeds.map(Self.address), seed: random.next())
        node.restoreMembers(updates, now: instant)
        nodes[index] = node
        drive(index) { $0.start(now: $1, into: &$2) }
        guard hasStreams else { return }
        for other in nodes.indices where nodes[other] != nil && other != index {
            connect(index, other)
        }
    }

    /// Starts all nodes with a complete member list, as in an established cluster.
    func startFormed() {
        let updates = nodes.indices.map {
            membershipUpdate($0, MemberState(bootEpoch: 1, incarnation: 0, liveness: .alive))
        }
        for index in nodes.indices { start(index, remembering: updates) }
    }

    /// Returns all members as a restarted node loads them from its topology: dead until they are
    /// heard from.
    func topology() -> [MembershipUpdate] {
        nodes.indices.map {
            membershipUpdate($0, MemberState(bootEpoch: 0, incarnation: 0, liveness: .dead))
        }
    }

    func retainAllMembers() {
        let ids = nodes.indices.map(Self.id)
        for index in nodes.indices { nodes[index]?.pin(ids) }
    }

    /// Kills a node, like `kill -9`.
    func crash(_ index: Int) {
        nodes[index] = nil
        wakes[index] = .max
        stalls[index] = nil
        for other in nodes.indices where nodes[other] != nil {
            nodes[other]?.linkChanged(to: Self.id(index), isUp: false, now: instant)
        }
    }

    func stall(_ index: Int) { stalls[index] = stalls[index] ?? Stall() }

    func resume(_ index: Int) {
        guard let stall = stalls.removeValue(forKey: index) else { return }
        for held in stall.outgoing { perform(held.effect, of: held.node) }
        for event in stall.incoming { dispatch(event) }
    }

    /// Partitions or heals the network, and updates the TCP connections to match.
    func setPartitionGroups(_ groups: [Int]) {
        self.groups = groups
        guard hasStreams else { return }
        for one in nodes.indices {
            for other in nodes.indices where other > one { connect(one, other) }
        }
    }

    private func connect(_ one: Int, _ other: Int) {
        let isUp = groups[one] == groups[other] && nodes[one] != nil && nodes[other] != nil
        nodes[one]?.linkChanged(to: Self.id(other), isUp: isUp, now: instant)
        nodes[other]?.linkChanged(to: Self.id(one), isUp: isUp, now: instant)
        schedule(one)
        schedule(other)
    }
}

extension GossipSimulator {
    var instant: Instant { Instant(nanoseconds: now) }

    func run(for time: Duration) { run(until: now + time.wholeNanoseconds) }

    /// Runs until the condition is true, checking it every 50 ms. Returns the elapsed time, or nil
    /// on timeout.
    func run(atMost time: Duration, until condition: () -> Bool) -> Duration? {
        let start = now
        let end = now + time.wholeNanoseconds
        while !condition() {
            guard now < end else { return nil }
            run(until: min(end, now + 50_000_000))
        }
        return .nanoseconds(now - start)
    }

    private func run(until end: Int64) {
        while let next = queue.nextTime, next <= end, let (time, event) = queue.next() {
            now = max(now, time)
            dispatch(event)
        }
        now = max(now, end)
    }

    /// Returns whether these nodes have the same view, with as many live members as `indices` and
    /// no suspects.
    func haveConverged(_ indices: [Int]) -> Bool {
        indices.allSatisfy { index in
            nodes[index]?.liveCount == indices.count && nodes[index]?.suspectCount == 0
        } && Set(indices.map { nodes[$0]?.members.filter(\.liveness.isLive).map(\.id) }).count == 1
    }

    func drive(
        _ index: Int, _ step: (Membership, Instant, inout [GossipEffect]) -> Void
    ) {
        var effects: [GossipEffect] = []
        guard nodes[index] != nil else { return }
        step(nodes[index]!, instant, &effects)
        for effect in effects { perform(effect, of: index) }
        schedule(index)
    }

    private func schedule(_ index: Int) {
        guard let wake = nodes[index]?.nextWake, wake < .distantFuture else { return }
        let time = max(now, wake.nanoseconds)
        guard time != wakes[index] else { return }
        wakes[index] = time
        queue.add(.wake(node: index, at: time), at: time)
    }

    private func dispatch(_ event: SimulatedEvent) {
        switch event {
        case .wake(let index, let time):
            guard wakes[index] == time else { return }
            wakes[index] = .max
            drive(index) { $0.wake(now: $1, into: &$2) }
        case .datagram(let bytes, let source, let target):
            guard groups[source] == groups[target], !bufferIfStalled(event, target) else { return }
            let address = Self.address(source)
            drive(target) { $0.receive(bytes, from: address, now: $1, into: &$2) }
        case .stream(let bytes, let source, let target):
            guard groups[source] == groups[target], !bufferIfStalled(event, target) else { return }
            drive(target) { node, now, effects in
                precondition(
                    node.receive(
                        stream: bytes[...], from: Self.id(source), now: now, into: &effects))
            }
        }
    }

    private func bufferIfStalled(_ event: SimulatedEvent, _ target: Int) -> Bool {
        guard stalls[target] != nil else { return false }
        if stalls[target]!.incoming.count < Stall.maxBuffered {
            stalls[target]!.incoming.append(event)
        }
        return true
    }

    private func perform(_ effect: GossipEffect, of index: Int) {
        if case .changed(let event) = effect { return onChange(index, event) }
        guard stalls[index] == nil else {
            stalls[index]!.outgoing.append((effect, index))
            return
        }
        switch effect {
        case .send(let bytes, let address):
            guard loss == 0 || Double.random(in: 0..<1, using: &random) >= loss else { return }
            let target = Int(address.port) - 7000
            queue.add(.datagram(bytes, from: index, to: target), at: now + randomLatency())
        case .stream(let bytes, let peer):
            let target = Self.index(of: peer)
            guard groups[index] == groups[target] else { return }
            queue.add(.stream(bytes, from: index, to: target), at: now + randomLatency())
        default: break
        }
    }

    private func randomLatency() -> Int64 { Int64.random(in: delay, using: &random) }
}
