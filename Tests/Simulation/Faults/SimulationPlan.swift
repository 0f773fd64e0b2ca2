import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore

/// The parameters of one simulation run, all derived from its seed. Each run enables a random
/// subset of the faults at random rates (swarm testing), because a run with all faults rarely makes
/// enough progress to expose bugs.
package struct SimulationPlan: Sendable {
    /// A kind of injected fault.
    package enum Fault: String, CaseIterable, Sendable {
        /// The nodes are split into two groups that cannot communicate.
        case partition
        /// Some links drop all messages in one direction.
        case oneWay = "one-way"
        /// Messages are dropped, duplicated and reordered.
        case lossy
        /// Messages are delayed and reordered.
        case slow
        /// A process is killed, loses its in-memory state and restarts.
        case crash
        /// A process is paused and later resumed.
        case pause
        /// A wall clock jumps or drifts.
        case clock
        /// A connection is reset.
        case reset
    }

    /// How often one kind of fault is injected and how long it lasts.
    package struct FaultSchedule: Hashable, Sendable {
        package let fault: Fault
        /// Mean time between the end of one fault and the start of the next.
        package let interval: Duration
        /// Maximum duration of one fault.
        package let maxDuration: Duration
    }

    /// The seed from which the plan was drawn, and with which `--seed` replays it.
    package private(set) var number: UInt64
    package private(set) var seed: UInt64
    /// Whether gossip is encrypted, as it is in one run in three.
    package private(set) var isEncrypted: Bool
    /// A small memory limit for hints in bytes, combined with a short hint lifetime. Set in one run
    /// in four.
    package private(set) var hintMemory: Int?
    /// A small memory limit in bytes that forces eviction; set in one run in four. Such runs use
    /// large values, and crowd the keys into so few partitions that the store must remember
    /// evictions per partition instead of per key.
    package private(set) var evictingMemory: Int?
    /// A small memory limit in bytes that forces values to spill to disk; set in one run in twelve.
    /// Such runs use large values.
    package private(set) var spillingMemory: Int?
    /// Bytes of tombstones above which tombstone GC proceeds without unreachable owners (rule T5).
    /// Set to 0 in one run in three.
    package private(set) var maxTombstoneBytes: Int?
    /// Documents per search batch. In half of the runs it is so small that a grep needs many
    /// batches.
    package private(set) var searchBatch: Int
    /// The number of machines that form the cluster.
    package private(set) var nodes: Int
    package private(set) var replicas = 3
    /// Whether each node persists its ID and topology.
    package private(set) var disks: [Bool]
    package private(set) var skews: [Duration]
    /// Whether clock skew is so large (up to 10 s) that nodes reject each other's timestamps
    /// (rule V3).
    package private(set) var hasLargeClockSkew: Bool
    package private(set) var clients: Int
    /// Whether nodes have a write-ahead log, as in one run in four. Such runs also crash all
    /// machines at once. With `isSynced`, records survive power failures too.
    package private(set) var isPersistent: Bool
    package private(set) var isSynced: Bool
    /// Whether extra clients run the transaction, queue and lease workloads, as in one run in six.
    package private(set) var hasLedger: Bool
    package private(set) var hotKeys: Int
    package var coldKeys: Int
    /// Maximum pause between two operations of a client.
    package private(set) var maxThinkTime: Duration
    package private(set) var faultSchedules: [FaultSchedule]
    /// Whether faults start before the cluster has formed.
    package private(set) var formsUnderFaults: Bool
    package private(set) var faultPhaseDuration: Duration
    package private(set) var operationTimeout: Duration
    package private(set) var retry: Duration

    /// Whether Redis clients take the place of most other clients, as in one run in four.
    package private(set) var hasRedisClients = false
    /// Whether every second client coordinates its own reads and writes, as in one run in three.
    package private(set) var hasDirectClients = false
    /// A small memory limit in bytes, without eviction, that the Redis clients keep reaching.
    package private(set) var fullMemory: Int?
    /// Whether only ballast expires and can be evicted, so that no loss is allowed.
    var evictsBallast: Bool { evictsOnlyExpiring && fullMemory != nil }
    /// Whether `fullMemory` or `evictingMemory` has `volatile-s3fifo`.
    private(set) var evictsOnlyExpiring = false
    /// Whether some syncs fail. Only runs that sync every write have this fault.
    package private(set) var hasFailedSyncs = false
    /// Whether the run ends with power failures of all nodes that lose acknowledged writes.
    package private(set) var losesUnsyncedWrites = false
    /// Whether rounds may skip phase 1, as they do in four runs in five.
    package private(set) var allowsOnePhaseRounds = true
    /// Whether Redis clients change the expiry of collections at level ONE, beside the writers.
    package private(set) var changesExpiries = false
    /// Whether Redis clients write to numbered databases and flush them during the faults.
    package private(set) var flushesDatabases = false
    /// The changes of the topology that an operator makes, as in one run in three.
    package private(set) var topologyScript: TopologyScript?
    /// Whether all changes are planned, so that no command may fail (rule M8).
    package private(set) var isFaultless = false
    /// Whether the run is that of a cache with a `ShiftingPartition`.
    package private(set) var splitsCache = false
    /// Whether clients also grep at QUORUM, as in one run in two.
    package private(set) var hasQuorumGreps = false
    /// Whether most values are encoded, as in a fifth of the runs without a memory limit.
    package private(set) var hasEncodedValues = false
    /// Whether clients count and sort records that were written before the faults.
    package private(set) var hasRecords = false
    /// Whether two clients have a near cache, as in one run in four.
    package private(set) var hasNearCaches = false
    /// Whether two clients follow the change feed or a grep, as in one run in three.
    package private(set) var hasFollowers = false
    /// A limit in bytes on the journal of changes that is too small for a follower's absences. Set
    /// in a quarter of the runs with followers.
    package private(set) var journalMemory: Int?
    /// The bytes per second that each link carries during the faults. Such a run also ends with the
    /// transfer of a large value over slow links.
    package private(set) var bandwidth: Int?
    /// A tiny budget for client memory in bytes. Such a run has clients that stop reading.
    package var clientMemory: Int?
    /// Whether the time slices of some nodes end at random.
    var hasRandomSlices = false
    /// The modes from which a node draws at each start; empty in a run without compression.
    var compressionModes: [NodeValueCompression] = []
    var hasCompression: Bool { !compressionModes.isEmpty }
    /// Whether searches divide their segments among several workers, as in half of the runs.
    private(set) var hasSearchWorkers = false
    /// Whether a node restarts after the faults, while the memory is still full.
    package private(set) var restartsFullNode = false
    /// Whether the policy is `s3fifo`.
    package var isCache: Bool { evictingMemory != nil && !evictsOnlyExpiring }
    /// Whether the members are disposable: a cache without data directories.
    var isDisposable: Bool { isCache && !isPersistent }
    /// Whether the keys exceed the memory of disposable members.
    package private(set) var isFullCache = false
    /// The failure of one member with which the run of a full cache ends, if any.
    private(set) var finalFailure: SingleFailure?
    /// The small memory limit in bytes, of whichever kind.
    package var memoryLimit: Int? { evictingMemory ?? spillingMemory ?? fullMemory }

    /// Whether all clocks move back by seconds during each blackout. Set in a third of the runs
    /// that have followers and blackouts.
    package private(set) var rewindsClocks = false

    /// The number of machines, including those that start later.
    var machineCount: Int { nodes + (topologyScript?.spares ?? 0) }

    /// Creates the plan of a seed. Each ingredient has its own random generator, so that a new one
    /// changes only the runs that have it. An ingredient may depend on those before it.
    package init(seed: UInt64) {
        self.init(basicSeed: seed)
        addClientsAndFailedSyncs(seed: seed)
        if hasRedisClients { addCollectionRaces(seed: seed) }
        addTopologyChanges(seed: seed)
        addQuorumGreps(seed: seed)
        addNearCaches(seed: seed)
        addFollowers(seed: seed)
        addRemovals(seed: seed)
        addScarceResources(seed: seed)
        addUnsyncedLoss(seed: seed)
        addDatabaseFlushes(seed: seed)
        addClockRewinds(seed: seed)
        addVolatileEviction(seed: seed)
        addDisposableMembers(seed: seed)
        addFullCache(seed: seed)
        hasEncodedValues = seed % 5 == 2 && memoryLimit == nil
        hasRandomSlices = true
        addStalledClients(seed: seed)
        addCompression(seed: seed)
        let keepsRecords = !formsUnderFaults && evictingMemory == nil && fullMemory == nil
        hasRecords = (2...4).contains(seed % 7) && keepsRecords
        hasSearchWorkers = self.seed % 2 == 0
        removeFaults(seed: seed)
    }

    /// Replaces some runs with changes of the topology by one in which nothing else goes wrong.
    private mutating func removeFaults(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 40 << 56)
        guard topologyScript != nil, random.oneIn(8) else { return }
        var plan = Self.scripted(nodes: 3, isPersistent: isPersistent)
        plan.number = number
        plan.seed = self.seed
        let script =
            seed % 5 == 0
            ? TopologyScript(plannedFrom: &random) : random.pick(TopologyScript.plannedChanges)
        plan.add(script, &random)
        if script.scenario == .plannedInCache {
            plan.isPersistent = false
            plan.disks = plan.disks.map { _ in false }
        }
        plan.skews = plan.skews.map { $0 / 10 }
        plan.isFaultless = true
        plan.hasRedisClients = true
        plan.allowsOnePhaseRounds = allowsOnePhaseRounds
        plan.hasRandomSlices = true
        plan.clients = 2
        self = plan
    }

    /// Creates a plan with only a fixed cluster, plain clients and faults, on which random and
    /// scripted runs build.
    package init(basicSeed seed: UInt64) {
        number = seed
        var random = SeededGenerator(seed: seed)
        isEncrypted = seed % 3 == 1
        hasLedger = seed % 6 == 0
        // These options are computed from the seed instead of drawn from the random generator. An
        // extra draw would shift all later ones and change the runs of the seeds kept as regression
        // tests.
        isPersistent = [0, 7, 10].contains(seed % 12)
        isSynced = seed % 24 < 12
        hintMemory = seed % 4 == 2 ? 4096 : nil
        evictingMemory = seed % 4 == 3 ? 512 << 10 : nil
        spillingMemory = seed % 12 == 10 ? 256 << 10 : nil
        maxTombstoneBytes = seed / 4 % 3 == 1 ? 0 : nil
        searchBatch = seed % 8 < 4 ? 1 + Int(seed / 8 % 3) : 256
        self.seed = random.next()
        // Some seeds test clusters of one or two nodes.
        nodes = [5: 1, 13: 2][seed % 16] ?? Int.random(in: 3...7, using: &random)
        disks = (0..<nodes).map { _ in Bool.random(using: &random) }
        if isPersistent { disks = disks.map { _ in true } }
        hasLargeClockSkew = Int.random(in: 0..<5, using: &random) == 0
        let maxSkew: Int64 = hasLargeClockSkew ? 10_000 : 400
        skews = (0..<nodes).map { _ in
            .milliseconds(Int64.random(in: -maxSkew...maxSkew, using: &random))
        }
        clients = Int.random(in: 3...7, using: &random)
        hotKeys = Int.random(in: 1...4, using: &random)
        coldKeys = Int.random(in: 8...48, using: &random)
        maxThinkTime = .milliseconds([5, 20, 60].randomElement(using: &random) ?? 20)
        faultSchedules = Self.faultSchedules(&random)
        formsUnderFaults = Int.random(in: 0..<4, using: &random) == 0
        faultPhaseDuration = .milliseconds(Int64.random(in: 5_000...12_000, using: &random))
        operationTimeout = .milliseconds(Int64.random(in: 800...2_500, using: &random))
        retry = .milliseconds(Int64.random(in: 60...400, using: &random))
    }

    /// Adds compression, except with full memory, which compressed ballast would never fill.
    private mutating func addCompression(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 20 << 56)
        guard fullMemory == nil, random.oneIn(3) else { return }
        compressionModes = random.oneIn(3) ? [.always] : [.always, .always, .auto, .off]
    }

    /// Adds stalled clients, unless the store or the links are too small for their values.
    /// The simulated connections of direct clients cannot wait for memory.
    private mutating func addStalledClients(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 19 << 56)
        guard memoryLimit == nil, bandwidth == nil, !hasDirectClients, random.oneIn(3) else {
            return
        }
        clientMemory = random.pick([512 << 10, 1 << 20])
    }

    private mutating func addVolatileEviction(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 35 << 56)
        evictsOnlyExpiring = fullMemory ?? evictingMemory != nil && random.oneIn(2)
        if evictsBallast { changesExpiries = false }
    }

    /// Lets the machines of some caches come and go without an operator.
    private mutating func addDisposableMembers(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 36 << 56)
        guard evictingMemory != nil, !evictsOnlyExpiring, !isPersistent, !hasLargeClockSkew,
            bandwidth == nil
        else { return }
        guard random.oneIn(2) else { return addShiftingPartition(&random) }
        let script = TopologyScript(cacheFrom: &random)
        add(script, &random)
        replicas = 3
        disks = disks.map { _ in false }
        guard script.scenario == .damagedCache else { return }
        // A third failure would take the council's majority.
        faultSchedules.removeAll { ![.lossy, .slow, .reset].contains($0.fault) }
    }

    /// Gives most disposable caches more keys than they have room for.
    private mutating func addFullCache(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 37 << 56)
        guard isDisposable, machineCount > 1, !random.oneIn(8) else { return }
        isFullCache = true
        coldKeys = Int.random(in: 72...160, using: &random)
        // The caches of the other runs would remove a member within seconds.
        let keepsMembers = topologyScript == nil && !splitsCache
        finalFailure =
            keepsMembers ? random.pick(SingleFailure.allCases) : random.oneIn(4) ? .leave : nil
    }

    /// Replaces the operator by a `ShiftingPartition`. The followers' checker is left out, because
    /// it needs a single history of topologies.
    private mutating func addShiftingPartition(_ random: inout SeededGenerator) {
        guard !random.oneIn(4) else { return }
        splitsCache = true
        topologyScript = nil
        hasFollowers = false
        journalMemory = nil
        nodes = random.pick([3, 4, 5, 5, 5, 5])
        replicas = 3
        formsUnderFaults = false
        disks = Array(repeating: false, count: nodes)
        skews = disks.map { _ in .milliseconds(Int64.random(in: -100...100, using: &random)) }
        faultSchedules.removeAll { [.partition, .crash, .clock].contains($0.fault) }
        maxThinkTime = .milliseconds(120)
        faultPhaseDuration = .seconds(35)
    }

    /// Adds five replicas, and replaces some scripts by those with several or automatic removals.
    private mutating func addRemovals(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 14 << 56)
        guard topologyScript != nil else {
            if nodes >= 5, random.oneIn(4) { replicas = 5 }
            return
        }
        guard random.oneIn(4) else { return }
        let script = TopologyScript(removalsFrom: &random)
        add(script, &random)
        if script.scenario == .twoOfFiveReplicas { replicas = 5 }
        guard script.scenario == .automaticRemoval else { return }
        // A cache would not keep the members that these scripts expect it to keep.
        if !isPersistent { evictingMemory = nil }
        // Other faults could keep a member away for so long that it is rightly removed.
        faultSchedules.removeAll { ![.lossy, .slow, .reset].contains($0.fault) }
        faultPhaseDuration += TopologyScript.autoRemoveAfter * 4
    }

    /// Adds power failures that lose acknowledged writes, unless eviction could explain a loss.
    private mutating func addUnsyncedLoss(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 16 << 56)
        losesUnsyncedWrites = isPersistent && evictingMemory == nil && random.oneIn(2)
    }

    /// Adds FLUSHDB, except with eviction, which removes keys and can hide them from a listing.
    private mutating func addDatabaseFlushes(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 17 << 56)
        flushesDatabases = hasRedisClients && evictingMemory == nil && random.oneIn(2)
    }

    /// Moves the cluster time back while the followers' journals are lost.
    private mutating func addClockRewinds(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 18 << 56)
        guard hasFollowers, isPersistent, random.oneIn(3) else { return }
        rewindsClocks = true
        hasLargeClockSkew = true
    }

    /// Adds slow links, and a departure during which the memory of the other members fills up.
    private mutating func addScarceResources(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 15 << 56)
        guard nodes > 1 else { return }
        if !hasFollowers, !hasNearCaches, random.oneIn(4) {
            bandwidth = random.pick([32 << 10, 128 << 10, 512 << 10])
        }
        guard fullMemory != nil, topologyScript == nil else { return }
        guard random.oneIn(2) else {
            restartsFullNode = !hasFollowers
            return
        }
        var script = TopologyScript(&random)
        while script.minMembers < 3 || ![.leave, .remove].contains(script.steps[0]) {
            script = TopologyScript(&random)
        }
        fullMemory = 384 << 10
        replicas = 3
        add(script, &random)
    }

    private mutating func addFollowers(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 8 << 56)
        hasFollowers = random.oneIn(3)
        if hasFollowers, random.oneIn(4) { journalMemory = random.pick([2 << 10, 16 << 10]) }
    }

    /// Adds near caches, except beside Redis clients, which leave too few other clients.
    private mutating func addNearCaches(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 7 << 56)
        hasNearCaches = !hasRedisClients && random.oneIn(3)
    }

    private mutating func addQuorumGreps(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 5 << 56)
        hasQuorumGreps = random.oneIn(2)
    }

    /// Adds changes of the topology, except to nodes whose memory is too full to receive
    /// partitions. These runs are longer, so they have fewer machines and slower clients.
    private mutating func addTopologyChanges(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 4 << 56)
        guard fullMemory == nil, random.oneIn(3) else { return }
        add(TopologyScript(&random), &random)
    }

    private mutating func add(_ script: TopologyScript, _ random: inout SeededGenerator) {
        topologyScript = script
        nodes = script.founders
        let maxSkew: Int64 = hasLargeClockSkew ? 10_000 : 400
        disks = []
        skews = []
        for _ in 0..<machineCount {
            disks.append(isPersistent || random.oneIn(2))
            skews.append(.milliseconds(Int64.random(in: -maxSkew...maxSkew, using: &random)))
        }
        clients = min(clients, 4)
        maxThinkTime = max(maxThinkTime, .milliseconds(20))
        faultPhaseDuration += .seconds(4 * script.steps.count)
    }

    /// Adds Redis clients, clients that coordinate, full memory, failed syncs and runs in which
    /// all rounds prepare.
    private mutating func addClientsAndFailedSyncs(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 2 << 56)
        allowsOnePhaseRounds = !random.oneIn(5)
        hasDirectClients = random.oneIn(3)
        if random.oneIn(4) { addRedisClients(&random) }
        hasFailedSyncs = isPersistent && isSynced && !random.oneIn(4)
    }

    /// Adds changes of expiry, and pauses from which a proposer returns before its deadline but
    /// after the other owners have collected its chunks.
    private mutating func addCollectionRaces(seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 3 << 56)
        changesExpiries = random.oneIn(2)
        guard nodes > 1, random.oneIn(3) else { return }
        operationTimeout = .seconds(6)
        faultSchedules = [
            FaultSchedule(fault: .pause, interval: .milliseconds(300), maxDuration: .seconds(6))
        ]
    }

    private mutating func addRedisClients(_ random: inout SeededGenerator) {
        hasRedisClients = true
        hasLedger = false
        clients = 2
        nodes = random.oneIn(3) ? 1 : min(nodes, 5)
        switch Int.random(in: 0..<4, using: &random) {
        case 0:
            evictingMemory = nil
            spillingMemory = nil
            isPersistent = false
            fullMemory = 256 << 10
        case 1:
            evictingMemory = nil
            isPersistent = true
            isSynced = true
        default: break
        }
        disks = disks.prefix(nodes).map { $0 || isPersistent }
        skews = Array(skews.prefix(nodes))
    }

    /// Returns a plan without random faults, for tests that script their own.
    ///
    /// - Parameter spares: The number of machines that join when the test starts the operator.
    package static func scripted(
        nodes: Int, spares: Int = 0, hintMemory: Int? = nil, evictingMemory: Int? = nil,
        isPersistent: Bool = false
    ) -> SimulationPlan {
        var plan = SimulationPlan(basicSeed: 1)
        plan.nodes = nodes
        if spares > 0 { plan.topologyScript = TopologyScript(founders: nodes, joining: spares) }
        plan.disks = Array(repeating: isPersistent, count: plan.machineCount)
        plan.skews = Array(repeating: .zero, count: plan.machineCount)
        plan.hasLargeClockSkew = false
        plan.isEncrypted = false
        plan.hasLedger = false
        plan.isPersistent = isPersistent
        plan.hintMemory = hintMemory
        plan.evictingMemory = evictingMemory
        plan.spillingMemory = nil
        plan.faultSchedules = []
        plan.operationTimeout = .seconds(4)
        plan.retry = .milliseconds(100)
        return plan
    }

    /// Returns a plan whose machines a `DeploymentRun` configures.
    static func deployments(seed: UInt64, machines: Int) -> SimulationPlan {
        let basic = SimulationPlan(basicSeed: seed)
        var plan = scripted(nodes: machines)
        plan.number = seed
        plan.seed = basic.seed
        plan.isEncrypted = basic.isEncrypted
        return plan
    }

    private static func faultSchedules(_ random: inout SeededGenerator) -> [FaultSchedule] {
        let chosen = Fault.allCases.shuffled(using: &random).prefix(
            Int.random(in: 1...5, using: &random))
        return chosen.sorted { $0.rawValue < $1.rawValue }.map { fault in
            FaultSchedule(
                fault: fault,
                interval: .milliseconds(Int64.random(in: 200...3_000, using: &random)),
                maxDuration: .milliseconds(Int64.random(in: 100...4_000, using: &random)))
        }
    }

    /// Returns a node's configuration. Gossip and anti-entropy intervals are short, so that a few
    /// virtual seconds contain many rounds.
    func configuration(of node: Int, addresses: [GrepvineAddress]) -> NodeConfiguration {
        var configuration = NodeConfiguration()
        configuration.cluster = "simulated"
        configuration.name = "n\(node)"
        configuration.address = addresses[node]
        // The first two nodes are the seeds of all nodes.
        configuration.seeds = Array(addresses.prefix(min(2, nodes)))
        configuration.expectedNodes = nodes
        configuration.replicas = replicas
        configuration.host = "h\(node)"
        configuration.gossip = .local
        configuration.timeouts.operation = operationTimeout
        configuration.timeouts.retry = retry
        if let hintMemory {
            configuration.hints.memory = hintMemory
            configuration.hints.memoryPerNode = hintMemory / 2
            configuration.hints.maxAge = .seconds(2)
        }
        if let evictingMemory {
            configuration.limits.maxMemory = evictingMemory
            configuration.limits.eviction = .s3fifo
            configuration.limits.evictionHistorySize = 1
        }
        if topologyScript?.scenario == .plannedInCache {
            // The cache never fills, so the checkers allow no loss.
            configuration.limits.maxMemory = 64 << 20
            configuration.limits.eviction = .s3fifo
        }
        if topologyScript?.scenario == .damagedCache {
            configuration.rebalance.autoRemoveAfter = .after(TopologyScript.autoRemoveAfter)
        }
        if splitsCache {
            configuration.seeds = addresses
            configuration.rebalance.autoRemoveAfter = .after(ShiftingPartition.autoRemoveAfter)
        }
        if let spillingMemory { configuration.limits.maxMemory = spillingMemory }
        if let fullMemory { configuration.limits.maxMemory = fullMemory }
        if evictsOnlyExpiring { configuration.limits.eviction = .volatileS3fifo }
        if let journalMemory { configuration.limits.maxJournalMemory = journalMemory }
        if let clientMemory {
            configuration.limits.maxClientMemory = clientMemory
            configuration.limits.largeReservationSize = 16
        }
        configuration.limits.valueCompression = .off
        configuration.limits.minCompressionBytes = 2 << 10
        configuration.limits.allowsOnePhaseRounds = allowsOnePhaseRounds
        configuration.limits.searchBatchSize = searchBatch
        // Large collections are stored in chunks. A tiny chunk size makes most of the workload's
        // collections use that format.
        configuration.limits.chunkSize = 64
        configuration.limits.minDeltaSize = 0
        configuration.repair.interval = .seconds(1)
        configuration.repair.gracePeriod = .milliseconds(200)
        configuration.repair.scrubInterval = .seconds(10)
        configuration.repair.purgeInterval = .milliseconds(500)
        configuration.repair.purgeMargin = .milliseconds(300)
        configuration.repair.maxTombstoneBytes = maxTombstoneBytes
        configuration.timeouts.grep = .seconds(3)
        configuration.timeouts.idleStream = .seconds(4)
        configuration.timeouts.grepHedge = .milliseconds(250)
        return configuration
    }
}
