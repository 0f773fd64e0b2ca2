import GrepvineDistCore
import GrepvineEngine
import GrepvineGossip
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// A few real nodes that start as a formed cluster, and the frames in flight between them.
///
/// Frames that concern keys wait until the caller delivers them. Other frames, such as clock
/// requests, arrive as soon as no frame is ahead of them on their link. Gossip arrives at once.
final class SmallCluster {
    final class Process {
        let node: Node
        private var knownWake: Instant?

        init(_ node: Node) { self.node = node }

        /// The node's `nextWake`, which asks every component and changes only in a step.
        var nextWake: Instant {
            let time = knownWake ?? node.nextWake
            knownWake = time
            return time
        }

        func didStep() { knownWake = nil }
    }

    private struct Frame {
        let header: FrameHeader
        let kind: PeerMessageKind
        let body: [UInt8]
        let sentAt: Int
        let cause: Int
    }

    /// The nodes' timeouts in milliseconds. They are shorter than the defaults, because periodic
    /// work makes virtual time expensive.
    static let retry = 160
    static let operationTimeout = 1200

    /// The running nodes by number.
    private(set) var processes: [Process?]
    let links: [Link]
    /// The time in milliseconds.
    private(set) var now = 10_000
    /// The responses that the caller has yet to take, with the numbers of their requests.
    var responses: [(request: Int, response: Response)] = []
    /// The number of the request or timer that has led, by a chain of frames, to the latest event.
    private(set) var cause = 0
    private var causeCount = 0
    private(set) var reached: Set<SpecialCase> = []

    private let schedule: Schedule
    private let plantedBug: NodeConfiguration.PlantedBug?
    private var states: [PersistedNodeState]
    private let disks: [SimulatedDisk?]
    private var frames: [[Frame]]
    /// The latest scheduled frame of each kind that each connection has delivered, oldest first.
    private var delivered: [(link: Link, frame: Frame)] = []
    private var datagrams: [(link: Link, bytes: [UInt8])] = []

    private static let members = (0..<4).map {
        Member(
            id: NodeID(high: UInt64($0 + 1), low: 1), name: "n\($0)",
            address: GrepvineAddress(host: "10.0.0.\($0 + 1)", port: 7946), bootEpoch: 1, zone: "")
    }

    /// The first topology by the numbers of nodes and replicas.
    private static let topologies = (3...4).map { nodes in
        (2...3).map { topology(nodes: nodes, replicas: $0) }
    }

    init(_ schedule: Schedule, plantedBug: NodeConfiguration.PlantedBug?) {
        self.schedule = schedule
        self.plantedBug = plantedBug
        let nodes = 0..<schedule.nodes
        let topology = Self.topologies[schedule.nodes - 3][schedule.replicas - 2]
        links = nodes.flatMap { source in
            nodes.filter { $0 != source }.map { Link(source: source, target: $0) }
        }
        frames = Array(repeating: [], count: Self.members.count * Self.members.count)
        processes = nodes.map { _ in nil }
        states = nodes.map {
            PersistedNodeState(id: Self.members[$0].id, bootEpoch: 0, topology: topology)
        }
        disks = nodes.map { _ in
            schedule.options.contains(.disks) ? SimulatedDisk(isSynced: true) : nil
        }
        for node in nodes { start(node) }
    }

    /// - Parameter mover: The owner that the topology's plan replaces in the partition of `x`.
    private static func topology(nodes: Int, replicas: Int, mover: Int? = nil) -> Topology? {
        let x = Partition(of: ClientOperation.keys[0])
        let y = Partition(of: ClientOperation.keys[1])
        var rows = Partition.all.map { partition in
            (0..<replicas).map { UInt16(($0 + (partition == y ? 1 : 0)) % nodes) }
        }
        guard let owners = OwnerTable(uniform: rows.flatMap { $0 }) else { return nil }
        var rebalance = RebalanceState()
        var settings = ClusterSettings()
        settings.version = 1
        if let mover {
            rows[Int(x.number)][mover] = UInt16(nodes - 1)
            rebalance.plan = OwnerTable(uniform: rows.flatMap { $0 }).map {
                RebalancePlan(
                    target: $0, origin: owners, originReplicas: replicas,
                    originWeights: members.prefix(nodes).map(\.weight),
                    originCopies: replicas * Partition.count, moveCount: 1, epoch: 2,
                    isRollback: false)
            }
        }
        return Topology(
            cluster: "explored", clusterID: NodeID(high: 9, low: 9), epoch: mover == nil ? 1 : 2,
            replicas: replicas, members: Array(members.prefix(nodes)), owners: owners,
            rebalance: rebalance, settings: settings)
    }

    private func configuration(of node: Int) -> NodeConfiguration {
        var configuration = NodeConfiguration()
        configuration.cluster = "explored"
        configuration.name = Self.members[node].name
        configuration.address = Self.members[node].address
        configuration.seeds = Self.members.prefix(schedule.nodes).map(\.address)
        configuration.replicas = schedule.replicas
        configuration.plantedBugs = PlantedBugs(plantedBug)
        configuration.timeouts.retry = .milliseconds(Self.retry)
        configuration.timeouts.operation = .milliseconds(Self.operationTimeout)
        configuration.limits.allowsOnePhaseRounds = !schedule.options.contains(.prepares)
        configuration.limits.valueCompression = .off
        guard schedule.options.contains(.repair) else { return configuration }
        configuration.repair.interval = .milliseconds(200)
        configuration.repair.gracePeriod = .milliseconds(20)
        configuration.repair.purgeInterval = .milliseconds(200)
        configuration.repair.purgeMargin = .milliseconds(100)
        return configuration
    }

    private func clocks(of node: Int) -> MonotonicAndWallTime {
        let skew = schedule.options.contains(.skew) ? 20 * node : 0
        return MonotonicAndWallTime(
            instant: Instant(nanoseconds: Int64(now) * 1_000_000),
            wall: GrepvineTime(milliseconds: Simulator.epoch + Int64(now + skew)))
    }

    private subscript(link: Link) -> [Frame] {
        get { frames[link.source * Self.members.count + link.target] }
        _modify { yield &frames[link.source * Self.members.count + link.target] }
    }

    private static func number(of id: NodeID) -> Int { Int(id.high) - 1 }

    // MARK: Nodes

    func start(_ node: Int) {
        states[node].bootEpoch += 1
        let process = Process(
            Node(
                configuration: configuration(of: node), state: states[node],
                seed: states[node].bootEpoch << 8 | UInt64(node), now: clocks(of: node),
                segmentLog: disks[node], persisted: disks[node]?.read(bugs: PlantedBugs())))
        processes[node] = process
        disks[node]?.writeCheckpoint(of: process.node, leavesFiles: false)
        for link in links where link.source == node || link.target == node { connect(link) }
        deliverBackground()
    }

    /// Whether a node may crash without the loss of acknowledged writes.
    func mayCrash(_ node: Int) -> Bool {
        processes[node] != nil
            && (disks[node] != nil
                || processes.allSatisfy { $0?.node.replica.recoveringCount == 0 })
    }

    /// Kills a node. The frames that it has sent can still arrive.
    func crash(_ node: Int) {
        recordMetrics()
        processes[node] = nil
        for link in links where link.target == node { disconnect(link) }
        deliverBackground()
    }

    /// Gives the nodes a plan that replaces an owner of `x`. Returns false if there can be none.
    func move(from owner: Int) -> Bool {
        guard owner < schedule.replicas, schedule.replicas < schedule.nodes,
            processes.allSatisfy({ $0?.node.context.epoch == 1 })
        else { return false }
        guard
            let plan = Self.topology(
                nodes: schedule.nodes, replicas: schedule.replicas, mover: owner)
        else { preconditionFailure("the plan that moves x from n\(owner) is invalid") }
        for node in processes.indices {
            step(node) {
                $0.context.emit(.topologyDecided(plan))
                $0.handle(.wake, at: $1)
            }
        }
        deliverBackground()
        return true
    }

    /// Calls `body` with a running node.
    func drive(_ node: Int, _ body: (Node, MonotonicAndWallTime) -> Void) {
        causeCount += 1
        cause = causeCount
        step(node, body)
        deliverBackground()
    }

    private func step(_ node: Int, _ body: (Node, MonotonicAndWallTime) -> Void) {
        guard let process = processes[node] else { return }
        let time = process.node.advanceClock(clocks(of: node))
        process.node.now = time
        body(process.node, time)
        if let disk = disks[node] {
            disk.write(process.node)
            if process.node.replica.needsCheckpoint(process.node.context) {
                disk.writeCheckpoint(of: process.node, leavesFiles: false)
            }
        }
        process.didStep()
        var effects: [NodeEffect] = []
        process.node.context.swapEffects(with: &effects)
        for effect in effects { perform(effect, of: node) }
        let peers = process.node.peers
        for index in 0..<peers.all.count where peers.all[index].isConnected {
            let outbox = peers.all[index].outbox
            guard !outbox.isEmpty else { continue }
            let link = Link(source: node, target: Self.number(of: peers.all[index].id))
            outbox.drain { enqueue($0, on: link) }
        }
    }

    private func perform(_ effect: NodeEffect, of node: Int) {
        switch effect {
        case .reply(let response, let id): responses.append((Int(id.number), response))
        case .persist(let state): states[node] = state
        case .datagram(let bytes, let address):
            guard let target = Self.members.firstIndex(where: { $0.address == address }) else {
                break
            }
            datagrams.append((Link(source: node, target: target), bytes))
        default: break
        }
    }

    /// The time of the next timer in milliseconds.
    var nextTimer: Int {
        let next = processes.lazy.compactMap { $0?.nextWake.nanoseconds }.min()
        return next.map { max(now + 1, Int(($0 + 999_999) / 1_000_000)) } ?? .max
    }

    /// Advances the time and fires timers. As the protocol assumes, no frame arrives later than
    /// the operation timeout: its connection breaks instead.
    func advance(to end: Int) {
        while now < end {
            now = min(end, nextTimer)
            for link in links where self[link].first?.sentAt ?? now <= now - Self.operationTimeout {
                reconnect(link)
            }
            for node in processes.indices
            where processes[node]?.nextWake ?? .distantFuture <= clocks(of: node).instant {
                drive(node) { $0.handle(.wake, at: $1) }
            }
        }
    }

    func recordMetrics() {
        for case let process? in processes {
            reached.formUnion(SpecialCase.counted(in: process.node.context.metrics))
        }
    }

    // MARK: Links

    private func connect(_ link: Link) {
        guard let caller = processes[link.source], processes[link.target] != nil else { return }
        // The handshake closes the connection of the caller's previous boot.
        removeFrames(of: link)
        let hello = caller.node.context.hello()
        step(link.target) { node, _ in _ = node.handleHello(hello, from: hello.name) }
        step(link.source) { $0.handle(.linkUp(Self.members[link.target].id), at: $1) }
    }

    private func disconnect(_ link: Link) {
        removeFrames(of: link)
        step(link.source) { $0.handle(.linkDown(Self.members[link.target].id), at: $1) }
    }

    private func removeFrames(of link: Link) {
        self[link] = []
        delivered.removeAll { $0.link == link }
    }

    func reconnect(_ link: Link) {
        disconnect(link)
        connect(link)
        deliverBackground()
    }

    private func enqueue(_ bytes: UnsafeRawBufferPointer, on link: Link) {
        var rest = bytes
        while !rest.isEmpty {
            guard case .frame(let header, let body, let length) = FrameDecoder().decode(rest),
                let kind = PeerMessageKind(rawValue: header.kind)
            else { preconditionFailure("the link \(link) carries an invalid frame") }
            reached.formUnion(SpecialCase.found(in: body, of: kind))
            rest = UnsafeRawBufferPointer(rebasing: rest[length...])
            // Every connection begins with the topology, and all nodes have the first one.
            if kind == .topology, header.epoch == 1 { continue }
            self[link].append(
                Frame(header: header, kind: kind, body: Array(body), sentAt: now, cause: cause))
        }
    }

    /// The frames that wait for the caller; on each link, the oldest first.
    var pending: [(link: Link, kind: PeerMessageKind, cause: Int)] {
        var pending: [(link: Link, kind: PeerMessageKind, cause: Int)] = []
        for link in links {
            for frame in self[link] where frame.kind.isScheduled {
                pending.append((link, frame.kind, frame.cause))
            }
        }
        return pending
    }

    /// Delivers or drops the oldest frame of a kind. Returns false if there is none.
    func take(_ kind: PeerMessageKind, on link: Link, delivers: Bool) -> Bool {
        guard let index = self[link].firstIndex(where: { $0.kind == kind }) else { return false }
        let frame = self[link].remove(at: index)
        cause = frame.cause
        if delivers {
            delivered.removeAll { $0.link == link && $0.frame.kind == kind }
            delivered.append((link, frame))
            deliver(frame, on: link)
        }
        deliverBackground()
        return true
    }

    /// The frames that can arrive a second time: the latest of each kind on each connection.
    var repeatable: [(link: Link, kind: PeerMessageKind)] {
        delivered.filter { $0.frame.sentAt > now - Self.operationTimeout }
            .map { ($0.link, $0.frame.kind) }
    }

    /// Delivers one of the `repeatable` frames again. Returns false if there is none.
    func duplicate(_ kind: PeerMessageKind, on link: Link) -> Bool {
        guard
            let frame = delivered.first(where: { $0.link == link && $0.frame.kind == kind })?.frame,
            frame.sentAt > now - Self.operationTimeout
        else { return false }
        cause = frame.cause
        deliver(frame, on: link)
        deliverBackground()
        return true
    }

    private func deliver(_ frame: Frame, on link: Link) {
        let sender = Self.members[link.source].id
        frame.body.withUnsafeBytes { body in
            step(link.target) { $0.handle(.frame(frame.header, body: body, from: sender), at: $1) }
        }
    }

    private func deliverBackground() {
        while true {
            if !datagrams.isEmpty {
                let (link, bytes) = datagrams.removeFirst()
                let sender = Self.members[link.source].address
                step(link.target) { $0.handle(.datagram(bytes, from: sender), at: $1) }
            } else if let link = links.first(where: { self[$0].first?.kind.isScheduled == false }) {
                deliver(self[link].removeFirst(), on: link)
            } else {
                return
            }
        }
    }

    // MARK: Inspection

    /// Whether all nodes serve requests, and none has work in progress on a key.
    var isQuiet: Bool {
        links.allSatisfy { link in
            let peer = Self.members[link.target].id
            guard let process = processes[link.source] else { return false }
            return self[link].isEmpty && process.node.context.isReachable(peer)
                && !process.node.context.isUnresponsive(peer)
                && !process.node.context.gossip.isRecovering(peer)
                && process.node.context.time.isKnown && process.node.topology?.plan == nil
                && process.node.replica.recoveringCount == 0
                && process.node.pendingWork.atomicCommands == 0
        }
    }

    /// The key's version on each node.
    func versions(of key: GrepvineKey) -> [GrepvineVersion?] {
        processes.map { $0?.node.store.find(key)?.version }
    }

    /// A record that a read at QUORUM could return now, without deciding an open write: one that a
    /// quorum holds, or the `known` one while a quorum holds nothing newer.
    func agreedRecord(of key: GrepvineKey, known: GrepvineVersion?) -> (
        version: GrepvineVersion, value: ModelValue
    )? {
        let partition = Partition(of: key)
        var records: [RecordView] = []
        for case let process? in processes where process.node.context.epoch == 1 {
            guard let record = process.node.store.find(key),
                process.node.replica.promisedBallot(for: key) == nil,
                !process.node.replica.readReply(record.key, partition, process.node.context)
                    .isRecovering
            else { continue }
            records.append(record)
        }
        let agreed = records.first { record in
            let version = record.version
            return records.count {
                version == known ? $0.version <= version : $0.version == version
            } >= 2
        }
        return agreed.map {
            (
                $0.version,
                $0.isTombstone
                    ? ModelValue() : ModelValue($0.value, $0.contentType, expiry: $0.expiry)
            )
        }
    }
}

extension PeerMessageKind {
    /// Whether the schedule decides when a frame of this kind arrives.
    fileprivate var isScheduled: Bool {
        switch self {
        case .promiseRelease, .forwardReply, .forwardBatch,
            .forwardBatchReply, .outcomeQuery, .outcomeReply, .fetchReply, .topology,
            .horizonPropose, .track, .invalidate:
            true
        default: isClientTraffic
        }
    }
}
