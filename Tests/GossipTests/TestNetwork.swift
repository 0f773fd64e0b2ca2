import GrepvineDistCore
import GrepvineGossip
import TestSupport

/// A single-threaded simulation of gossip members, with virtual time and a network that drops,
/// delays, duplicates and reorders datagrams. Runs are deterministic, so a failing seed can be
/// replayed.
struct TestNetwork {
    struct Faults {
        var loss = 0.0
        var duplication = 0.0
        /// The range of delays in nanoseconds. Each copy of a datagram draws its own, which causes
        /// reordering.
        var delay: ClosedRange<Int64> = 100_000...1_000_000
    }

    private struct Delivery {
        let at: Instant
        let order: Int
        let bytes: [UInt8]
        let source: Int
        let target: Int

        func isBefore(_ other: Delivery) -> Bool { (at, order) < (other.at, other.order) }
    }

    struct Link: Hashable {
        let source: Int
        let target: Int
    }

    private(set) var now = Instant(nanoseconds: 5_000_000_000)
    var faults = Faults()
    var blocked: Set<Link> = []
    private(set) var nodes: [Int: Membership] = [:]
    private(set) var events: [Int: [MemberEvent]] = [:]
    private(set) var effects: [Int: [GossipEffect]] = [:]
    private(set) var sent = 0
    /// Whether the nodes have stream connections to each other. Datagram faults do not affect
    /// streams.
    var hasStreams = false
    /// Simulated DNS: maps a host name to node indexes.
    var names: [String: [Int]] = [:]
    /// Simulated load balancers: maps the index of an address to the node that gets its datagrams.
    var forwards: [Int: Int] = [:]
    /// A running hash of all deliveries and membership events, used to compare two runs.
    private(set) var trace: UInt64 = 0
    private var paused: Set<Int> = []
    private var backlog: [Int: [Delivery]] = [:]
    /// The cached next wake-up time of each running node.
    private var wakes: [Int: Instant] = [:]
    private var queue: [Delivery] = []
    private var order = 0
    private var generator: SeededGenerator
    let configuration: GossipConfiguration

    init(seed: UInt64, configuration: GossipConfiguration = .lan) {
        generator = SeededGenerator(testSeed: seed)
        self.configuration = configuration
    }

    static let clusterID = NodeID(high: 3, low: 4)

    /// The metadata of a node that has the topology of the usual cluster.
    static var metadata: MemberMetadata {
        var metadata = MemberMetadata()
        metadata.clusterID = clusterID
        return metadata
    }

    static func id(_ index: Int) -> NodeID {
        NodeID(high: UInt64(index) &* 0x9e37_79b9_7f4a_7c15, low: UInt64(index))
    }

    static func address(_ index: Int) -> GrepvineAddress {
        GrepvineAddress(host: "10.0.0.\(index)", port: UInt16(7000 + index))
    }
}

extension TestNetwork {
    mutating func start(
        _ index: Int, seeds: [Int], bootEpoch: UInt64 = 1, cluster: String = "test",
        metadata: MemberMetadata = Self.metadata, identity: Int? = nil,
        remembered: [MembershipUpdate] = []
    ) {
        let node = Membership(
            identity: MemberIdentity(id: Self.id(identity ?? index), bootEpoch: bootEpoch),
            name: "node\(index)", address: Self.address(index), cluster: cluster,
            metadata: metadata, configuration: configuration,
            seeds: seeds.map(Self.address)
                + names.keys.sorted().map { GrepvineAddress(host: $0, port: 1) },
            seed: generator.next())
        node.restoreMembers(remembered, now: now)
        nodes[index] = node
        backlog[index] = nil
        with(index) { $0.start(now: $1, into: &$2) }
    }

    /// Starts `count` nodes at once, with the first `seeds` nodes as seeds, and runs until they
    /// converge or `time` elapses.
    mutating func form(_ count: Int, seeds: Int = 1, within time: Duration = .seconds(10)) {
        for index in 0..<count { start(index, seeds: Array(0..<min(seeds, count))) }
        _ = run(until: time) { $0.agree(Array(0..<count)) }
    }

    mutating func with(
        _ index: Int, _ body: (Membership, Instant, inout [GossipEffect]) -> Void
    ) {
        guard let node = nodes.removeValue(forKey: index) else { return }
        var produced: [GossipEffect] = []
        body(node, now, &produced)
        nodes[index] = node
        if !paused.contains(index) { wakes[index] = node.nextWake }
        for effect in produced { perform(effect, of: index) }
    }

    /// Stops a node abruptly, like `kill -9`.
    mutating func crash(_ index: Int) {
        nodes[index] = nil
        wakes[index] = nil
        paused.remove(index)
    }

    /// Pauses a node. Incoming datagrams are buffered until it resumes.
    mutating func pause(_ index: Int) {
        paused.insert(index)
        wakes[index] = nil
    }

    mutating func resume(_ index: Int) {
        paused.remove(index)
        wakes[index] = nodes[index]?.nextWake
        for delivery in backlog.removeValue(forKey: index) ?? [] { deliver(delivery) }
    }

    mutating func split(_ left: [Int], _ right: [Int]) {
        for one in left {
            for other in right {
                blocked.insert(Link(source: one, target: other))
                blocked.insert(Link(source: other, target: one))
            }
        }
    }

    mutating func heal() { blocked = [] }

    /// Opens a stream between every pair of nodes.
    mutating func connectStreams() {
        hasStreams = true
        for index in nodes.keys.sorted() {
            for other in nodes.keys.sorted() where other != index {
                with(index) {
                    $0.linkChanged(to: Self.id(other), isUp: true, now: $1)
                    _ = $2
                }
            }
        }
    }

    private mutating func deliverStream(_ bytes: [UInt8], to peer: NodeID, from index: Int) {
        guard hasStreams, let target = nodes.keys.first(where: { Self.id($0) == peer }),
            !paused.contains(target)
        else { return }
        with(target) { node, now, effects in
            let isMessage = node.receive(
                stream: bytes[...], from: Self.id(index), now: now, into: &effects)
            precondition(isMessage)
        }
    }

    private mutating func perform(_ effect: GossipEffect, of index: Int) {
        if case .stream(let bytes, let peer) = effect {
            return deliverStream(bytes, to: peer, from: index)
        }
        if case .resolve(let name) = effect {
            let found = (names[name.host] ?? []).map(Self.address)
            return with(index) { $0.resolved(name, to: found, now: $1, into: &$2) }
        }
        guard case .send(let bytes, let address) = effect else {
            effects[index, default: []].append(effect)
            if case .changed(let event) = effect {
                events[index, default: []].append(event)
                addToTrace(UInt64(index), event.member.id.low, event.member.incarnation)
            }
            return
        }
        sent += 1
        let addressee = Int(address.port) - 7000
        let target = forwards[addressee] ?? addressee
        let copies = Double.random(in: 0..<1, using: &generator) < faults.duplication ? 2 : 1
        for _ in 0..<copies {
            let delay = Int64.random(in: faults.delay, using: &generator)
            guard Double.random(in: 0..<1, using: &generator) >= faults.loss else { continue }
            order += 1
            push(
                Delivery(
                    at: now + .nanoseconds(delay), order: order, bytes: bytes, source: index,
                    target: target))
        }
    }

    private mutating func addToTrace(_ words: UInt64...) {
        for word in words { trace = (trace ^ word) &* 0x100_0000_01b3 &+ UInt64(order) }
    }
}

extension TestNetwork {
    /// Returns whether each of the given nodes sees exactly the given nodes as alive.
    func agree(_ indexes: [Int]) -> Bool {
        let expected = indexes.map(Self.id).sorted()
        return indexes.allSatisfy { index in
            nodes[index]?.members.filter { $0.liveness == .alive }.map(\.id) == expected
                && nodes[index]?.liveCount == expected.count
        }
    }

    /// The number of updates that a node has rejected as implausible.
    func implausibleUpdates(at index: Int) -> Int {
        effects[index, default: []].count {
            if case .rejected(.implausible) = $0 { true } else { false }
        }
    }

    func liveness(of subject: Int, at index: Int) -> MemberStatus.Liveness? {
        nodes[index]?.member(Self.id(subject))?.liveness
    }

    func eventKinds(about subject: Int, at index: Int) -> [MemberEvent.Kind] {
        (events[index] ?? []).filter { $0.member.id == Self.id(subject) }.map(\.kind)
    }

    mutating func clearEvents() {
        events = [:]
        effects = [:]
    }

    mutating func run(for time: Duration) { _ = run(until: time) { _ in false } }

    /// Runs until `isDone` holds and returns the elapsed time, or nil if `limit` elapses first.
    mutating func run(until limit: Duration, _ isDone: (TestNetwork) -> Bool) -> Duration? {
        let start = now
        let end = now + limit
        var check = now
        while true {
            if now >= check {
                if isDone(self) { return now - start }
                check = now + .milliseconds(20)
            }
            guard let next = nextInstant, next <= end else { break }
            now = max(now, next)
            step()
        }
        now = end
        return isDone(self) ? now - start : nil
    }

    private var nextInstant: Instant? {
        var next = queue.first?.at
        for wake in wakes.values { next = min(next ?? .distantFuture, wake) }
        return next == .distantFuture ? nil : next
    }

    private mutating func step() {
        if let delivery = queue.first, delivery.at <= now {
            deliver(pop())
            return
        }
        let now = now
        for index in wakes.filter({ $0.value <= now }).keys.sorted() {
            with(index) { $0.wake(now: $1, into: &$2) }
        }
    }

    private mutating func deliver(_ delivery: Delivery) {
        let source = delivery.source
        let target = delivery.target
        guard nodes[target] != nil, !blocked.contains(Link(source: source, target: target))
        else { return }
        guard !paused.contains(target) else {
            backlog[target, default: []].append(delivery)
            return
        }
        addToTrace(UInt64(source), UInt64(target), UInt64(delivery.bytes.count))
        with(target) { node, now, effects in
            node.receive(delivery.bytes, from: Self.address(source), now: now, into: &effects)
        }
    }

    // `queue` is a binary min-heap ordered by (time, order).

    private mutating func push(_ delivery: Delivery) {
        queue.append(delivery)
        var child = queue.count - 1
        while child > 0, queue[child].isBefore(queue[(child - 1) / 2]) {
            queue.swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
    }

    private mutating func pop() -> Delivery {
        queue.swapAt(0, queue.count - 1)
        let first = queue.removeLast()
        var parent = 0
        while true {
            var least = parent
            for child in [2 * parent + 1, 2 * parent + 2]
            where child < queue.count && queue[child].isBefore(queue[least]) { least = child }
            guard least != parent else { return first }
            queue.swapAt(parent, least)
            parent = least
        }
    }
}
