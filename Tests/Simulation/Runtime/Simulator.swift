import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineScan
import GrepvineSearch
import GrepvineServices
import GrepvineSessions
import GrepvineTransport

/// Deterministic simulator of a cluster, in the style of FoundationDB and TigerBeetle. It runs the
/// production `Node` state machines on one thread with a virtual clock, network and disks. The
/// plan's seed determines the entire run.
final class Simulator {
    let plan: SimulationPlan
    /// The address of each machine, by its index.
    var addresses: [GrepvineAddress]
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
    /// The number of events after which a run counts as a livelock. An average run has 60,000.
    static let maxSteps = 10_000_000

    var faults: [FaultScheduleState] = []
    var shiftingPartition = ShiftingPartition()
    lazy var areFaultsEnabled = !plan.isFaultless
    var faultCounts: [SimulationPlan.Fault: Int] = [:]
    var blackouts = 0
    private(set) var failedSyncs = 0
    /// How often each kind of run, operation and rare outcome occurred, by name.
    private(set) var coverage: [String: Int] = [:]

    var clusterOperator: SimulatedOperator
    var topologies = TopologyHistory()
    var acknowledgedWrites: [GrepvineKey: AcknowledgedWrite] = [:]
    /// For each key, what a majority of its owners had before its current or next joint phase.
    var handovers: [GrepvineKey: Handover] = [:]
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
    var finalEntries: [GrepvineKey: StoredEntry?] = [:]
    /// Violations found outside the history checker.
    var violations: [String] = []
    let invariants: InvariantMonitor
    let recordsSpans: Bool
    /// The spans that the nodes have finished.
    var spans: [GrepvineFinishedSpan] = []

    /// The wall clock at true time 0, in Unix milliseconds (2023-11-14).
    static let epoch: Int64 = 1_700_000_000_000

    /// - Parameter onBrokenInvariant: Receives the failed assertion that ends the run.
    init(
        _ plan: SimulationPlan, options: SimulationOptions,
        onBrokenInvariant: @escaping (String) -> Void
    ) {
        self.plan = plan
        invariants = InvariantMonitor(
            run: "seed \(plan.number)", hasPlantedBug: options.plantedBug != nil)
        recordsSpans = options.recordsSpans
        var random = SeededGenerator(seed: plan.seed)
        addresses = (0..<plan.machineCount).map {
            GrepvineAddress(host: "10.0.0.\($0 + 1)", port: 7946)
        }
        network = SimulatedNetwork(count: plan.machineCount, seed: random.next())
        trace = Trace(keepsLines: options.keepsTrace)
        checker = HistoryChecker(
            skew: plan.hasLargeClockSkew ? .seconds(11) : .seconds(1),
            allowsEviction: plan.evictingMemory != nil)
        checker.evictsOnlyExpiring = plan.evictsOnlyExpiring
        clients = (0..<plan.clients + (plan.hasLedger ? 3 : 0)).map { SimulatedClient(number: $0) }
        ledger = CoordinationWorkloads(skew: checker.skew)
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
        invariants.hasVerdict = { [unowned self] in
            !violations.isEmpty || !checker.violations.isEmpty
        }
        invariants.onViolation = { [unowned self] message in
            log { message }
            violations.append(message)
            onBrokenInvariant(message)
        }
    }

    var wall: GrepvineTime { GrepvineTime(milliseconds: Self.epoch + now / 1_000_000) }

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
    var expiryCheckTime: GrepvineTime {
        let times = machinesInService.compactMap { machine -> GrepvineTime? in
            var time = machine.process?.node.context.time
            return time?.corrected(clocks(of: machine)).wall
        }.sorted()
        return times.isEmpty ? wall : min(wall, times[times.count / 2])
    }

    func log(_ text: () -> String) { trace.log(now, text) }

    func count(_ name: String, times: Int = 1) { coverage[name, default: 0] += times }

    /// The outgoing connections of all running nodes.
    var connections: [SimulatedConnection] { machines.flatMap { $0.process?.connections ?? [] } }

    /// Processes all events up to `end`, in nanoseconds, and advances the clock to that time.
    func run(until end: Int64) {
        invariants.observing {
            while let next = queue.nextTime, next <= end, let (time, event) = queue.next() {
                now = max(now, time)
                steps += 1
                invariant(steps <= Self.maxSteps, "a run has more than \(Self.maxSteps) events")
                dispatch(event)
            }
        }
        now = max(now, end)
    }

    /// Handles an event, or drops it if a broken invariant has ended the run.
    func dispatch(_ event: SimulatedEvent) {
        if !invariants.hasEndedRun { invariants.observing { handle(event) } }
    }

    private func handle(_ event: SimulatedEvent) {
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
        case .execute(let machine, let boot, let task):
            drive(machine, boot: boot) { node, now in
                let execution = task.perform(clock: nil) {
                    node.replica.localValue(of: $0, node.context)
                }
                node.handle(.executed(execution, task.id), at: now)
            }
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
        case .shiftPartition: shiftPartition()
        case .operate: operate()
        case .blackout: blackout()
        case .powerOn(let machine): restartIfDown(machine)
        }
    }

    /// Calls `body` with a machine's node and then performs the I/O that the node requests. Does
    /// nothing if the node is down, or if `boot` refers to a run before its last restart.
    func drive(
        _ index: Int, boot: Int? = nil, _ body: (Node, MonotonicAndWallTime) -> Void
    ) {
        let machine = machines[index]
        guard let process = machine.process, boot == nil || boot == machine.boot else { return }
        invariants.observing {
            body(process.node, moment(machine))
            drainEffects(machine)
        }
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
        guard let process = machines[index].process(boot: boot), process.wakeTime ?? .max <= now
        else { return }
        process.wakeTime = nil
        drive(index) { node, moment in
            if node.nextWake <= moment.instant { node.handle(.wake, at: moment) }
        }
    }
}

/// Executes a node's effects and sends its frames on the simulated network and disk, as the server
/// does on real ones.
extension Simulator {
    func drainEffects(_ machine: SimulatedMachine) {
        guard let process = machine.process, persist(machine, process) else { return }
        runTurn(of: machine, process)
        if !process.redisSessions.isEmpty {
            // The commands of Redis clients may have written records.
            guard persist(machine, process) else { return }
            sendRedisOutput(process)
        }
        collectSpans(of: process)
        recordStoredValues(of: process)
        followers.logStoredVersions(of: machine, process)
        sendFrames(of: process)
        guard !process.isStopping else { return crash(machine.index) }
        var wake = max(now, process.node.nextWake.nanoseconds)
        if process.sessions.hasWork || process.redisSessions.contains(where: \.isReadable) {
            wake = min(wake, now + Self.turnInterval)
        }
        guard process.wakeTime.map({ wake < $0 }) ?? true, wake < .max else { return }
        process.wakeTime = wake
        queue.add(.wake(machine: machine.index, boot: machine.boot), at: wake)
    }

    /// Calls the `SessionTable` in the order of the server's turn. The node's postponed work is left
    /// to its next wake-up, so that other events can come first.
    private func runTurn(of machine: SimulatedMachine, _ process: SimulatedProcess) {
        let sessions = process.sessions
        func performEffects() {
            repeat {
                let buffered = process.node.context.replies.connections.replies.count
                if buffered > 0 { count("Redis reply without a coordinator", times: buffered) }
                sessions.performEffects { perform($0, of: machine, process) }
                sessions.flushDirty { flush($0, process) }
            } while sessions.needsAnotherPass
        }
        sessions.beginTurn()
        process.node.context.slice.begin()
        readRedisInput(process)
        if sessions.hasRunnable { sessions.resumeRunnable() }
        if process.nextInspection <= now {
            process.nextInspection = now + Self.second
            for session in sessions.inOrder { sessions.inspect(session) }
        }
        if let progress = process.redisDrain?.advance(in: sessions) {
            process.hasDrained = progress != .waiting
        }
        performEffects()
        sessions.resumeThrottled()
        performEffects()
        if sessions.balanceMemory(share: {}) { performEffects() }
    }

    /// Writes the node's new records to its disk. Returns false if a failure stopped the node.
    private func persist(_ machine: SimulatedMachine, _ process: SimulatedProcess) -> Bool {
        guard let wal = machine.wal else { return true }
        if wal.failsNextSync, areFaultsEnabled, process.node.replica.hasUnpersisted,
            process.node.topology != nil
        {
            failSync(of: machine, process)
            return false
        }
        if !machine.configuration.plantedBugs.contains(.repliesBeforePersist) {
            wal.write(process.node)
        }
        // A disk with a backlog of unsynced writes is slow to write a checkpoint.
        if process.node.replica.needsCheckpoint(process.node.context),
            !wal.defersSyncs || random.oneIn(8)
        {
            writeCheckpoint(of: machine, leavesFiles: false)
        }
        guard !wal.defersSyncs else { return true }
        // Checkpoint and sync at random times. Some checkpoints leave obsolete files behind, as a
        // crash would.
        switch Int.random(in: 0..<100, using: &random) {
        case 0: writeCheckpoint(of: machine, leavesFiles: Bool.random(using: &random))
        case 1..<20: wal.sync()
        default: break
        }
        return true
    }

    private func perform(
        _ effect: NodeEffect, of machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        if case .reply(let response, _) = effect { trace.fold(response.encoded()) }
        switch effect {
        case .reply(let response, let id) where id.session >= SimulatedRedisSession.firstID:
            if let client = process.stalledClient(id.session), client.requestCount > 0 {
                return stalledClients.receive(response, by: client)
            }
            process.sessions.reply(response, to: id)
        case .reply(let response, let id) where id.session == SimulatedOperator.session:
            handleOperatorReply(response)
        case .reply(let response, let id) where id.session == DeploymentRun.session:
            if case .entry(.some) = response { machine.hasServedValue = true }
        case .reply(let response, let id):
            if let connection = followers.connections[id.session] {
                let event = FollowerEvent.response(response, number: id.number, connection)
                return queue.add(.follower(event), at: now + clientLatency())
            }
            guard let link = nearCaches.links[id.session] else {
                return reply(response, to: id, from: machine)
            }
            nearCaches.reply(response, id.number, on: link, from: process)
        case .keys, .message, .resume, .invalidation, .monitorLine, .listClients, .disconnect,
            .closeSubscriber, .accessChanged:
            process.sessions.perform(effect)
        case .datagram(let bytes, let address):
            send(process.vault?.encrypt(bytes) ?? bytes, to: address, from: machine)
        case .keyring(let effect):
            guard let event = process.vault?.perform(effect) else { return }
            process.node.handle(.keyring(event), at: moment(machine))
        case .peers(let peers): updatePeers(peers, machine, process)
        case .dial(let peer):
            guard process.links[peer]?.connection == nil else { return }
            queue.add(.connect(machine: machine.index, boot: machine.boot, peer: peer), at: now)
        case .reconnect(let peer):
            guard let connection = process.links[peer]?.connection else { return }
            count("silent connection replaced")
            queue.add(.closedAtCaller(connection), at: now)
            queue.add(.closedAtCallee(connection), at: max(now, connection.lastArrival) + 1000)
        case .search(let task):
            countIfCompressed("grep", on: machine)
            process.searches.submit(task, now: moment(machine).instant)
            scheduleSearch(machine, process)
        case .searchNext(let id, let allowance):
            process.searches.requestBatch(id, allowance: allowance)
            scheduleSearch(machine, process)
        case .searchCancel(let id):
            guard let report = process.searches.cancel(id) else { return }
            process.node.handle(.searched(report), at: moment(machine))
        case .match(let command):
            process.matcher.submit(command)
            scheduleSearch(machine, process)
        case .index(let task):
            // Indexing takes a fixed 200 ms, as for a full segment, and consumes no random numbers.
            queue.add(
                .index(machine: machine.index, boot: machine.boot, task), at: now + 200_000_000)
        case .compress(let job):
            // Some jobs take so long that their records are overwritten, moved or evicted.
            let longest: Int64 = compressionRandom.oneIn(8) ? 500_000_000 : 5_000_000
            let delay = Int64.random(in: 50_000...longest, using: &compressionRandom)
            queue.add(.compress(machine: machine.index, boot: machine.boot, job), at: now + delay)
        case .execute(let task):
            // Some runs outlast the time after which replicas would take a lock for abandoned.
            let longest: Int64 = task.id.rawValue % 32 == 0 ? 1_500_000_000 : 5_000_000
            let delay =
                Int64(FastHash.fold(task.id.rawValue, UInt64(truncatingIfNeeded: now)) >> 1)
                % longest
            queue.add(.execute(machine: machine.index, boot: machine.boot, task), at: now + delay)
        case .cancelExecution, .discard: break
        case .persist(let state):
            if state.topology?.plan != nil { countIfCompressed("move", on: machine) }
            if machine.hasDisk { machine.persistedState = state }
            observe(state, of: machine, process)
        case .resolve(let name):
            process.node.handle(.resolved(name, machine.resolvedSeeds), at: moment(machine))
        case .peerSource, .diagnoseSeeds, .chaos, .credentials, .decode: break
        case .shutDown: requestStop(of: machine, process, haltReason: nil)
        case .rejoin(let addresses):
            guard machine.isInService else {
                return requestStop(of: machine, process, haltReason: "it was removed")
            }
            rejoin(machine, process, through: addresses)
        case .restart(let state): process.node = process.node.restarting(as: state)
        // The simulated operator has wiped the disk, and accepts the loss.
        case .recordsLost: break
        case .halt(let reason): requestStop(of: machine, process, haltReason: reason)
        case .log(let event):
            if event.name == "client-evicted" { count("evicted client") }
            checkLease(after: event, on: machine, process)
            log {
                String(
                    decoding: LogLineFormatter.text(event, node: machine.name, at: wall),
                    as: UTF8.self)
            }
        }
    }

    private func send(_ bytes: [UInt8], to address: GrepvineAddress, from machine: SimulatedMachine)
    {
        guard let target = addresses.firstIndex(of: address) else { return }
        for copy in network.copies(from: machine.index, to: target) {
            let event = SimulatedEvent.datagram(bytes, from: machine.index, to: target)
            queue.add(event, at: now + copy.delay)
        }
    }

    private func scheduleSearch(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard process.searches.hasWork || process.matcher.hasWork, !process.isSearchScheduled
        else { return }
        process.isSearchScheduled = true
        let delay = Int64.random(in: 50_000...5_000_000, using: &random)
        queue.add(.search(machine: machine.index, boot: machine.boot), at: now + delay)
    }

    /// Runs an index task and delivers its result to the node.
    func index(_ index: Int, boot: Int, _ task: TrigramIndexTask) {
        guard machines[index].process(boot: boot) != nil else { return }
        let report = task.run()
        drive(index) { $0.handle(.indexed(report), at: $1) }
        checkPrefixLookup(on: machines[index])
    }

    func search(_ index: Int, boot: Int) {
        guard let process = machines[index].process(boot: boot) else { return }
        process.isSearchScheduled = false
        let time = moment(machines[index]).instant
        for report in process.searches.advance(clock: { time }) {
            drive(index) { $0.handle(.searched(report), at: $1) }
        }
        var matched: [[ChangeMatchReport]] = []
        process.matcher.advance(clock: { time }, exchange: { matched.append($0) })
        for reports in matched where !reports.isEmpty && machines[index].process === process {
            drive(index) { $0.handle(.matched(reports), at: $1) }
        }
        scheduleSearch(machines[index], process)
    }

    private func sendFrames(of process: SimulatedProcess) {
        for peer in process.node.peers.all where !peer.outbox.isEmpty {
            let connection = process.links[peer.id]?.connection
            // If the peer connected first, keep the frames for it queued until this node's own
            // connection to it is up.
            if peer.isDialingBack, connection?.link.state != .up { continue }
            peer.outbox.drain { bytes in
                guard let connection, connection.link.state == .up else { return }
                forEachFrame(bytes) { send($0, on: connection, toCallee: true) }
            }
        }
    }

    /// Splits `bytes` into frames, so that each can be dropped or delayed independently.
    private func forEachFrame(_ bytes: UnsafeRawBufferPointer, _ send: ([UInt8]) -> Void) {
        let decoder = FrameDecoder(limit: FrameHeader.maxFrameSize)
        var rest = bytes
        while !rest.isEmpty {
            guard case .frame(let header, let body, let length) = decoder.decode(rest) else {
                violations.append("a node's outbox contains an invalid frame")
                return
            }
            switch PeerMessageKind(rawValue: header.kind) {
            case .deltaBatch: count("write sent as a delta")
            case .writeBatchReply:
                var reader = BatchFrameReader(body)
                while let item = WriteReplyItem(from: &reader) {
                    if item.reply == nil { count("delta without its base") }
                }
            default: break
            }
            send(Array(rest[..<(rest.startIndex + length)]))
            rest = UnsafeRawBufferPointer(rebasing: rest[(rest.startIndex + length)...])
        }
    }

    private func kind(of frame: [UInt8]) -> PeerMessageKind? {
        frame.withUnsafeBytes { bytes in
            guard case .frame(let header, _, _) = FrameDecoder().decode(bytes) else { return nil }
            return PeerMessageKind(rawValue: header.kind)
        }
    }

    func send(_ bytes: [UInt8], on connection: SimulatedConnection, toCallee: Bool) {
        let ends = (connection.caller.machine, connection.callee.machine)
        let (source, target) = toCallee ? ends : (ends.1, ends.0)
        guard !isLostSelectively(bytes, from: source, to: target) else { return }
        var copies = network.copies(from: source, to: target)
        // Never duplicate a write frame, as TCP never would. Other frames tolerate duplication, but
        // reporting "nothing was written" relies on an owner not accepting a copy of a write that
        // it has rejected (rule W4). Retries already test writes that are sent twice.
        let kind = kind(of: bytes)
        if copies.count > 1, [.deltaBatch, .writeBatch, .acceptBatch].contains(kind) {
            copies.removeLast()
        }
        network.frameBytes[Int(kind?.rawValue ?? 0)] += bytes.count
        guard !copies.isEmpty, let sent = transmit(bytes.count, on: connection, toCallee: toCallee)
        else { return }
        for copy in copies {
            var time = sent + copy.delay
            if copy.keepsOrder {
                time = max(time, connection.lastArrival + 1)
                connection.lastArrival = time
            }
            queue.add(.frames(bytes, connection, toCallee: toCallee), at: time)
        }
    }
}

/// Starts, crashes and resumes simulated processes.
extension Simulator {
    func start(_ index: Int) { invariants.observing { startProcess(on: machines[index]) } }

    private func startProcess(on machine: SimulatedMachine) {
        let index = machine.index
        precondition(machine.process == nil, "n\(index) is already running")
        machine.boot += 1
        let moment = moment(machine)
        let state = loadState(machine, moment)
        log { "start n\(index), boot epoch \(state.bootEpoch)" }
        if machine.hasDisk { machine.persistedState = state }
        var configuration = machine.configuration
        let vault = plan.isEncrypted ? makeKeyVault(machine) : nil
        configuration.gossipEncryption = plan.isEncrypted ? .require : .off
        configuration.keyring = vault?.ring
        if plan.hasCompression {
            configuration.limits.valueCompression = compressionRandom.pick(plan.compressionModes)
        }
        let seed = random.next()
        configuration.secret = SipHash.Key(low: seed, high: ~seed)
        // On some nodes, a block of more than two commands counts as long.
        if plan.hasRandomSlices, seed % 4 == 1 {
            configuration.timeouts.briefRun = .microseconds(2)
        }
        // Others continue a search in slices as soon as a segment of its snapshot is freed (rule G3).
        if seed % 4 == 2 { configuration.limits.maxRetainedBytes = 0 }
        machine.process = SimulatedProcess(
            configuration: configuration, state: state, vault: vault, seed: seed,
            now: moment, records: machine.wal)
        if plan.hasRandomSlices, seed % 4 == 0 { machine.process?.endSlicesAtRandom(seed: seed) }
        if plan.hasSearchWorkers {
            machine.process?.searches = SearchScheduler(workers: SimulatedSearchWorkers(seed: seed))
        }
        checkCompression(on: machine)
        startTracing(machine)
        writeCheckpoint(of: machine, leavesFiles: false)
        drainEffects(machine)
    }

    /// Closes a node's connections, and lets it start again without its data.
    private func rejoin(
        _ machine: SimulatedMachine, _ process: SimulatedProcess,
        through addresses: [GrepvineAddress]
    ) {
        checker.recordCrash(machine.index)
        breakConnections(to: machine.index)
        failCalls(at: machine.index)
        for session in process.redisSessions { abandon(session) }
        for session in process.sessions.inOrder { process.sessions.close(session) }
        process.node = process.node.rejoining(through: addresses)
    }

    func restartIfDown(_ index: Int) {
        if machines[index].isInService, machines[index].process == nil { start(index) }
    }

    /// Creates a key vault with the real cipher, whose output is deterministic for a seed. Nonces
    /// come from a separate generator, so that encryption does not change the rest of the run.
    private func makeKeyVault(_ machine: SimulatedMachine) -> KeyVault {
        var random = SeededGenerator(
            seed: plan.seed ^ UInt64(machine.index) << 32 ^ UInt64(machine.boot))
        guard
            let key = GrepvineSecretKey(Array(repeating: UInt8(7), count: GrepvineSecretKey.size)),
            let ring = KeyringMetadata(number: 0, keys: [key.id], primary: key.id),
            let content = KeyringMaterial(ring, [key])
        else {
            preconditionFailure(
                "cannot create a keyring from a key of \(GrepvineSecretKey.size) bytes")
        }
        return KeyVault(
            cluster: machine.configuration.cluster, content,
            nonce: UInt128(random.next()) << 64 | UInt128(random.next()))
    }

    /// Returns the node's identity with a new boot epoch (the number of this run), as the server
    /// computes it (rule S1).
    private func loadState(_ machine: SimulatedMachine, _ moment: MonotonicAndWallTime)
        -> PersistedNodeState
    {
        let started = UInt64(max(1, moment.wall.milliseconds))
        guard var state = machine.persistedState else {
            return PersistedNodeState(id: machine.id, bootEpoch: started)
        }
        state.bootEpoch = max(state.bootEpoch + 1, started)
        return state
    }

    /// Kills a process, which loses its in-memory state. Its peers' connections are usually reset
    /// shortly afterwards, and the messages that it has already sent still arrive.
    func crash(_ index: Int) {
        let machine = machines[index]
        guard let process = machine.process else { return }
        log { "crash n\(index)" }
        checkCompression(on: machine)
        stopTracing(process)
        machine.process = nil
        machine.isPaused = false
        machine.backlog = []
        checker.recordCrash(index)
        countRareEvents(of: process)
        for connection in process.connections { abandon(connection) }
        // One crash in five also takes down the kernel, so inbound connections are not reset until
        // the machine is back.
        let isSilent = Int.random(in: 0..<5, using: &random) == 0 && !plan.isFaultless
        if !isSilent { breakConnections(to: index) }
        failCalls(at: index)
        followers.disconnect(from: index)
        for session in process.redisSessions { abandon(session) }
    }

    /// Fails a sync. The node stops without sending its output, as the server does, and restarts
    /// after a random delay.
    private func failSync(of machine: SimulatedMachine, _ process: SimulatedProcess) {
        log { "sync of n\(machine.index) fails" }
        failedSyncs += 1
        let hasBug = machine.configuration.plantedBugs.contains(.checkpointAfterFailedSync)
        machine.wal?.failSync(of: process.node, writesCheckpoint: hasBug)
        crash(machine.index)
        let pause = Int64.random(in: 50...500, using: &random) * 1_000_000
        queue.add(.powerOn(machine: machine.index), at: now + pause)
    }

    /// Crashes all machines at once and restarts each after a random delay. Unsynced data is
    /// destroyed only in runs that simulate `--fsync always`; in other runs that would lose
    /// acknowledged writes on all replicas, which only `checkPowerFailures` allows for.
    func blackout() {
        guard areFaultsEnabled,
            machinesInService.allSatisfy({ $0.process?.node.topology != nil })
        else { return }
        log { "blackout" }
        blackouts += 1
        if plan.rewindsClocks { rewindClocks() }
        for machine in machines where machine.process != nil {
            countIfCompressed("blackout", on: machine)
            crash(machine.index)
            if plan.isSynced { machine.wal?.losePower(&random) }
            let pause = Int64.random(in: 50...2_000, using: &random) * 1_000_000
            queue.add(.powerOn(machine: machine.index), at: now + pause)
        }
    }

    func writeCheckpoint(of machine: SimulatedMachine, leavesFiles: Bool) {
        guard let process = machine.process, let wal = machine.wal else { return }
        process.node.now = moment(machine)
        invariants.observing { wal.writeCheckpoint(of: process.node, leavesFiles: leavesFiles) }
    }

    private func breakConnections(to index: Int) {
        for connection in connections where connection.callee.machine == index {
            reset(connection)
        }
    }

    /// Simulates a TCP reset, which reaches the node that opened the connection within a
    /// millisecond.
    func reset(_ connection: SimulatedConnection) {
        connection.isCalleeOpen = false
        let delay = Int64.random(in: 20_000...1_000_000, using: &random)
        queue.add(.closedAtCaller(connection), at: now + delay)
    }

    /// Resumes a paused process and delivers its queued events in order of arrival.
    func resume(_ index: Int) {
        let machine = machines[index]
        guard machine.isPaused else { return }
        log { "resume n\(index)" }
        machine.isPaused = false
        let backlog = machine.backlog
        machine.backlog = []
        for event in backlog { dispatch(event) }
    }
}

/// Simulates the server's connections between peers, using the production sessions at both ends.
extension Simulator {
    private func updatePeers(
        _ peers: [PeerEndpoint], _ machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        let ids = Set(peers.map(\.id))
        for (id, link) in process.links.sorted(by: { $0.key < $1.key }) where !ids.contains(id) {
            process.links[id] = nil
            if let connection = link.connection { abandon(connection) }
        }
        for peer in peers where process.links[peer.id]?.address != peer.address {
            if let connection = process.links[peer.id]?.connection { abandon(connection) }
            process.links[peer.id] = SimulatedProcess.Link(address: peer.address)
            scheduleConnect(peer.id, machine, process, after: 0)
        }
    }

    private func abandon(_ connection: SimulatedConnection) {
        connection.isCallerOpen = false
        queue.add(.closedAtCallee(connection), at: max(now, connection.lastArrival) + 1000)
    }

    private func scheduleConnect(
        _ peer: NodeID, _ machine: SimulatedMachine, _ process: SimulatedProcess, after delay: Int64
    ) {
        guard process.links[peer]?.isConnectScheduled == false else { return }
        process.links[peer]?.isConnectScheduled = true
        queue.add(.connect(machine: machine.index, boot: machine.boot, peer: peer), at: now + delay)
    }

    func connect(_ index: Int, boot: Int, _ peer: NodeID) {
        let machine = machines[index]
        guard let process = machine.process(boot: boot),
            let link = process.links[peer], let target = addresses.firstIndex(of: link.address)
        else { return }
        process.links[peer]?.isConnectScheduled = false
        guard link.connection == nil else { return }
        // A lost SYN is detected only after a timeout, but a closed port is detected immediately.
        if network.isBlocked(from: index, to: target) || network.isBlocked(from: target, to: index)
        {
            return handleLinkFailure(peer, machine, process, after: 1_000_000_000)
        }
        guard machines[target].process != nil, machines[target].acceptsConnections else {
            return handleLinkFailure(peer, machine, process, after: 0)
        }
        lastSessionID += 1
        let connection = SimulatedConnection(
            caller: (index, boot, peer), callee: (target, machines[target].boot),
            session: lastSessionID, address: addresses[index])
        process.links[peer]?.connection = connection
        var handshake = IOBuffer()
        connection.link.sendHello(node: process.node, output: &handshake)
        send(handshake.bytes, on: connection, toCallee: true)
        queue.add(.handshakeTimeout(connection), at: now + 1_000_000_000)
    }

    /// Reports the link as down and reconnects with exponential backoff from 50 ms to 1 s, as the
    /// server does.
    private func handleLinkFailure(
        _ peer: NodeID, _ machine: SimulatedMachine, _ process: SimulatedProcess, after delay: Int64
    ) {
        drive(machine.index) { $0.handle(.linkDown(peer), at: $1) }
        let failures = min(process.links[peer]?.failures ?? 0, 5)
        process.links[peer]?.failures = failures + 1
        let pause = Backoff(from: .milliseconds(50), to: .seconds(1)).delay(doublings: failures)
        scheduleConnect(peer, machine, process, after: delay + pause.wholeNanoseconds)
    }

    func receive(_ bytes: [UInt8], on connection: SimulatedConnection, toCallee: Bool) {
        trace.fold(bytes)
        if toCallee {
            receiveAtCallee(bytes, connection)
        } else {
            receiveAtCaller(bytes, connection)
        }
    }

    private func receiveAtCallee(_ bytes: [UInt8], _ connection: SimulatedConnection) {
        let machine = machines[connection.callee.machine]
        guard let process = machine.process else { return }
        // A restarted machine does not know the connection and resets it.
        guard connection.callee.boot == machine.boot else {
            if connection.isCalleeOpen { reset(connection) }
            return
        }
        guard connection.isCalleeOpen else { return }
        bytes.withUnsafeBytes { connection.input.append($0) }
        var output = IOBuffer()
        process.node.now = moment(machine)
        connection.rpc.receive(&connection.input, node: process.node, output: &output)
        if !output.isEmpty { send(output.bytes, on: connection, toCallee: false) }
        drainEffects(machine)
        if connection.rpc.state == .closing { sever(connection) }
    }

    private func receiveAtCaller(_ bytes: [UInt8], _ connection: SimulatedConnection) {
        let machine = machines[connection.caller.machine]
        guard let process = machine.process(boot: connection.caller.boot), connection.isCallerOpen
        else { return }
        bytes.withUnsafeBytes { connection.replies.append($0) }
        process.node.now = moment(machine)
        connection.link.receive(&connection.replies, node: process.node)
        if connection.link.state == .up {
            process.links[connection.caller.peer]?.failures = 0
        }
        drainEffects(machine)
        if connection.link.state == .closing { sever(connection) }
    }

    /// Breaks a connection and notifies both ends.
    func sever(_ connection: SimulatedConnection) {
        if connection.isCalleeOpen { queue.add(.closedAtCallee(connection), at: now + 1000) }
        if connection.isCallerOpen { reset(connection) }
    }

    private func handleCloseAtCaller(_ connection: SimulatedConnection) {
        let machine = machines[connection.caller.machine]
        guard let process = machine.process(boot: connection.caller.boot), connection.isCallerOpen
        else { return }
        connection.isCallerOpen = false
        let peer = connection.caller.peer
        guard process.links[peer]?.connection === connection else { return }
        process.links[peer]?.connection = nil
        handleLinkFailure(peer, machine, process, after: 0)
    }

    private func handleCloseAtCallee(_ connection: SimulatedConnection) {
        connection.isCalleeOpen = false
        let session = connection.rpc.id
        drive(connection.callee.machine, boot: connection.callee.boot) {
            $0.handle(.sessionClosed(session), at: $1)
        }
    }
}
