import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineSearch
import GrepvineServices

/// Deterministic simulator of a cluster, in the style of FoundationDB and TigerBeetle. It runs the
/// production `Node` state machines on one thread with a virtual clock, network and disks. The
/// plan's seed determines the entire run.
final class Simulator {
    let plan: SimulationPlan
    let addresses: [Address]
    let machines: [SimulatedMachine]
    var network: SimulatedNetwork
    var queue = EventQueue<SimulatedEvent>()
    /// True time in nanoseconds.
    var now: Int64 = 10_000_000_000
    var random: SeededGenerator
    lazy var compressionRandom = SeededGenerator(seed: plan.seed ^ 20 << 56)
    var trace: Trace
    var lastSessionID: UInt64 = 1 << 32
    var steps = 0

    var faults: [FaultScheduleState] = []
    var areFaultsEnabled = true
    var faultCounts: [SimulationPlan.Fault: Int] = [:]
    var blackouts = 0
    var failedSyncs = 0
    /// How often each kind of run, operation and rare outcome occurred, by name.
    private(set) var coverage: [String: Int] = [:]

    var clusterOperator: SimulatedOperator
    var topologies = TopologyHistory()
    var acknowledgedWrites: [Key: AcknowledgedWrite] = [:]
    /// For each key, what a majority of its owners had before its current or next joint phase.
    var handovers: [Key: Handover] = [:]
    var selectiveLosses: [SelectiveLoss] = []
    /// The time in nanoseconds until which clients hardly pause, because a busy key is moving.
    var rushEndsAt: Int64 = 0

    var checker: HistoryChecker
    var clients: [SimulatedClient]
    var calls: [ClientCall] = []
    var areClientsEnabled = false
    var greps = 0
    /// Number of greps that covered all partitions and whose per-key results were checked for
    /// staleness like reads.
    var checkedGreps = 0
    var retries = 0
    var workload: KeyValueWorkload
    var ledger: CoordinationWorkloads
    /// The clients that coordinate their own reads and writes, by client number.
    var directClients: [Int: SimulatedDirectClient] = [:]
    /// The reads and writes that those clients are coordinating, by call number.
    var fanOuts: [Int: SimulatedFanOut] = [:]
    var redisClients: [SimulatedRedisClient] = []
    var redis: RedisWorkload
    lazy var workloadKeys = workload.keys
    private(set) lazy var nearCaches = NearCacheWorkload(self)
    private(set) lazy var records = RecordWorkload(self)
    private(set) lazy var followers = FollowerWorkload(self)
    private(set) lazy var stalledClients = StalledClientWorkload(self)
    /// Whether the run is in its final phase, in which reads establish the final value of each key.
    var isFinalPhase = false
    var finalEntries: [Key: Entry?] = [:]
    /// Violations found outside the history checker.
    var violations: [String] = []
    let recordsSpans: Bool
    /// The spans that the nodes have finished.
    var spans: [GrepvineFinishedSpan] = []

    /// The wall clock at true time 0, in Unix milliseconds (2023-11-14).
    static let epoch: Int64 = 1_700_000_000_000

    init(_ plan: SimulationPlan, options: SimulationOptions) {
        self.plan = plan
        recordsSpans = options.recordsSpans
        var random = SeededGenerator(seed: plan.seed)
        addresses = (0..<plan.machineCount).map { Address(host: "10.0.0.\($0 + 1)", port: 7946) }
        network = SimulatedNetwork(count: plan.machineCount, seed: random.next())
        trace = Trace(keepsLines: options.keepsTrace)
        checker = HistoryChecker(
            skew: plan.hasLargeClockSkew ? .seconds(11) : .seconds(1),
            allowsEviction: plan.evictingMemory != nil)
        checker.evictsOnlyExpiring = plan.evictsOnlyExpiring
        clients = (0..<plan.clients + (plan.hasLedger ? 3 : 0)).map { SimulatedClient(number: $0) }
        ledger = CoordinationWorkloads(skew: plan.hasLargeClockSkew ? .seconds(11) : .seconds(1))
        workload = KeyValueWorkload(plan)
        redis = RedisWorkload(plan)
        clusterOperator = SimulatedOperator(plan)
        var machines: [SimulatedMachine] = []
        for index in 0..<plan.machineCount {
            var configuration = plan.configuration(of: index, addresses: addresses)
            configuration.plantedBugs = PlantedBugs(options.plantedBug)
            configuration.tracing.sampleRatio = 1
            let id = NodeID(high: random.next(), low: random.next())
            machines.append(
                SimulatedMachine(
                    index: index, configuration: configuration, id: id,
                    hasDisk: plan.disks[index], skew: plan.skews[index]))
        }
        for spare in machines[plan.nodes...] { spare.isInService = false }
        if plan.isPersistent {
            for machine in machines { machine.wal = SimulatedDisk(isSynced: plan.isSynced) }
        }
        self.machines = machines
        self.random = random
    }

    var wall: WallTime { WallTime(milliseconds: Self.epoch + now / 1_000_000) }

    /// Returns the time on a machine: its clock readings, adjusted by its node's estimate of
    /// cluster time.
    func moment(_ machine: SimulatedMachine) -> MonotonicAndWallTime {
        let raw = clocks(of: machine)
        return machine.process?.node.advanceClock(raw) ?? raw
    }

    func clocks(of machine: SimulatedMachine) -> MonotonicAndWallTime {
        MonotonicAndWallTime(
            instant: Instant(nanoseconds: now), wall: wall + machine.clockError(at: now))
    }

    /// The time at which the checks consider values expired: true time, or the median of the nodes'
    /// clocks if that is earlier. The nodes can lag behind true time if all of them restarted while
    /// a clock was wrong (docs/design/membership.md).
    var expiryCheckTime: WallTime {
        let times = machinesInService.compactMap { machine in
            machine.process?.node.wall(at: clocks(of: machine))
        }.sorted()
        return times.isEmpty ? wall : min(wall, times[times.count / 2])
    }

    func log(_ text: () -> String) { trace.log(now, text) }

    func count(_ name: String, times: Int = 1) { coverage[name, default: 0] += times }

    /// Processes all events up to `end`, in nanoseconds, and advances the clock to that time.
    func run(until end: Int64) {
        while let next = queue.nextTime, next <= end, let (time, event) = queue.next() {
            now = max(now, time)
            steps += 1
            dispatch(event)
        }
        now = max(now, end)
    }

    func dispatch(_ event: SimulatedEvent) {
        if let index = event.machine {
            guard !machines[index].isPaused else {
                machines[index].backlog.append(event)
                return
            }
            trace.fold(UInt64(bitPattern: now) ^ UInt64(index) << 56)
        }
        switch event {
        case .wake(let machine, let boot): wake(machine, boot: boot)
        case .datagram(let bytes, let source, let target):
            receive(bytes, from: source, at: target)
        case .frames(let bytes, let connection, let toCallee):
            receive(bytes, on: connection, toCallee: toCallee)
        case .partialFrame(let connection): receivePartialFrame(on: connection)
        case .connect(let machine, let boot, let peer): connect(machine, boot: boot, peer)
        case .handshakeTimeout(let connection):
            if connection.link.state != .up { sever(connection) }
        case .closedAtCaller(let connection): handleCloseAtCaller(connection)
        case .closedAtCallee(let connection): handleCloseAtCallee(connection)
        case .search(let machine, let boot): search(machine, boot: boot)
        case .index(let machine, let boot, let task): index(machine, boot: boot, task)
        case .compress(let machine, let boot, let job): compress(machine, boot: boot, job)
        case .request(let machine, let operation): receive(request: operation, at: machine)
        case .clientDisconnect(let machine, let boot, let session):
            drive(machine, boot: boot) { $0.handle(.sessionClosed(session), at: $1) }
        case .response(let call, let response): handleResponse(call, response)
        case .client(let number): beginCall(of: number)
        case .clientTimeout(let call): abandonCall(call)
        case .direct(let event): dispatch(event)
        case .redis(let event): dispatch(event)
        case .nearCache(let event): nearCaches.dispatch(event)
        case .follower(let event): followers.dispatch(event)
        case .stalledClients: stalledClients.step()
        case .syncFailure(let machine): machines[machine].wal?.failsNextSync = true
        case .fault(let index): toggleFault(index)
        case .heal(let action): if areFaultsEnabled { apply(action) }
        case .operate: operate()
        case .blackout: blackout()
        case .powerOn(let machine): restartIfDown(machine)
        }
    }

    /// Calls `body` with a machine's node and then performs the I/O that the node requests. Does
    /// nothing if the node is down, or if `boot` refers to a run before its last restart.
    func drive(
        _ index: Int, boot: Int? = nil, _ body: (inout Node, MonotonicAndWallTime) -> Void
    ) {
        let machine = machines[index]
        guard let process = machine.process, boot == nil || boot == machine.boot else { return }
        body(&process.node, moment(machine))
        drainEffects(machine)
    }

    private func receive(_ bytes: [UInt8], from source: Int, at target: Int) {
        trace.fold(bytes)
        let vault = machines[target].process?.vault
        let event = vault?.event(for: bytes, from: addresses[source])
        drive(target) {
            $0.handle(event ?? .datagram(bytes, from: addresses[source]), at: $1)
        }
    }

    private func wake(_ index: Int, boot: Int) {
        let machine = machines[index]
        guard let process = machine.process, boot == machine.boot,
            process.wakeTime == now
                || process.wakeTime.map({ $0 < now }) == true
        else { return }
        process.wakeTime = nil
        drive(index) { node, moment in
            if node.nextWake <= moment.instant { node.handle(.wake, at: moment) }
        }
    }
}
