import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineScan
import GrepvineServices
import GrepvineSessions
import GrepvineStorage
import GrepvineTransport

/// A simulated host. It holds the state that survives a crash of its node: network address, clock
/// and disk.
final class SimulatedMachine {
    let index: Int
    var configuration: NodeConfiguration
    /// The node ID to use without persisted state. It is the same after every restart (rule S1).
    var id: NodeID
    var hasDisk: Bool
    var persistedState: PersistedNodeState?
    /// The disk with the node's write-ahead log; nil if records are kept only in memory.
    var wal: SimulatedDisk?
    /// Offset of the wall clock from true time, excluding drift.
    var skew: Duration
    /// Clock drift in seconds gained per second, and the time in nanoseconds at which it started.
    var drift: (rate: Double, since: Int64) = (0, 0)
    /// The running process; nil while the node is down.
    var process: SimulatedProcess?
    /// How many times the node on this machine has been started, which identifies its current run.
    var boot = 0
    /// Whether the node is a member or is about to join. Only such nodes restart after a crash.
    var isInService = true
    /// Whether the process is paused as if by SIGSTOP. Time continues, and its events queue up in
    /// `backlog`.
    var isPaused = false
    var backlog: [SimulatedEvent] = []
    /// Whether the machine accepts TCP connections. Datagrams arrive in any case.
    var acceptsConnections = true
    /// The addresses to which a seed's host name resolves on this machine.
    var resolvedSeeds: [GrepvineAddress] = []
    /// Whether a read of a `DeploymentRun` has found a value on this machine.
    var hasServedValue = false

    init(
        index: Int, configuration: NodeConfiguration, id: NodeID, hasDisk: Bool, skew: Duration
    ) {
        self.index = index
        self.configuration = configuration
        self.id = id
        self.hasDisk = hasDisk
        self.skew = skew
    }

    var name: String { configuration.name }

    /// Returns the process if it is still the one of this boot.
    func process(boot: Int) -> SimulatedProcess? { boot == self.boot ? process : nil }

    /// Returns how far the wall clock is ahead at `now`, the true time in nanoseconds.
    func clockError(at now: Int64) -> Duration {
        guard drift.rate != 0 else { return skew }
        return skew + .nanoseconds(Int64(Double(now - drift.since) * drift.rate))
    }

    /// Sets the wall clock's offset and stops any drift.
    func setClock(ahead: Duration) {
        skew = ahead
        drift = (0, 0)
    }

    /// Whether the node is running, has joined the cluster and has recovered all its partitions.
    var isRecovered: Bool {
        guard let process else { return false }
        return process.node.topology != nil && process.node.replica.recoveringCount == 0
    }

    var isReady: Bool { process.map { $0.node.notReadyReason == nil } ?? false }
}

/// One run of a node, from start to crash: its state machine and the runtime state that the crash
/// destroys.
final class SimulatedProcess {
    var node: Node { didSet { sessions.node = node } }
    let sessions: SessionTable
    /// The gossip keys; nil without encryption.
    let vault: KeyVault?
    /// For each busy key that is moving to this node, the epoch in which its joint phase began.
    var joinedAt: [GrepvineKey: UInt64] = [:]
    /// Outbound connections, by peer.
    var links: [NodeID: Link] = [:]
    /// The connections of Redis clients, oldest first.
    var redisSessions: [SimulatedRedisSession] = []
    var stalledClients: [StalledClient] = []
    /// When the sessions are next checked for timeouts, in nanoseconds.
    var nextInspection: Int64 = 0
    /// The first stage of a shutdown, and whether it has ended.
    var redisDrain: RedisDrain?
    var hasDrained = false
    /// The connections of clients that coordinate their own reads and writes, by client number.
    var directSessions: [Int: RPCSession] = [:]
    /// The searches in progress on the simulated search thread.
    var searches = SearchScheduler()
    let matcher = ChangeMatcher()
    /// Whether the next step of the search thread is already scheduled.
    var isSearchScheduled = false
    /// Time of the earliest scheduled timer event, in nanoseconds.
    var wakeTime: Int64?
    /// The last epoch that the node adopted; followed only in runs that change the topology.
    var epoch: UInt64 = 0
    /// Whether the node may vote on the next topology.
    var isVoter = false
    /// The boot and the epoch in which the node's membership lease last ended.
    var leaseEnd: (boot: UInt64, epoch: UInt64)?
    /// Whether the process exits once its pending effects are performed.
    var isStopping = false
    /// The state of each key that the trace has last shown.
    var loggedStates: [GrepvineKey: String] = [:]
    /// The last version of each key whose value the history checker was told of.
    var recordedVersions: [GrepvineKey: GrepvineVersion] = [:]

    /// State of the outbound connection to one peer.
    struct Link {
        let address: GrepvineAddress
        var connection: SimulatedConnection?
        var failures = 0
        var isConnectScheduled = false
    }

    init(
        configuration: NodeConfiguration, state: PersistedNodeState, vault: KeyVault?, seed: UInt64,
        now: MonotonicAndWallTime, records: SimulatedDisk? = nil
    ) {
        self.vault = vault
        let node = Node(
            configuration: configuration, state: state, seed: seed, now: now, segmentLog: records,
            persisted: records?.read(bugs: configuration.plantedBugs))
        self.node = node
        sessions = SessionTable(node, clientTimeout: .seconds(30))
    }

    func endSlicesAtRandom(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var time = Int64(0)
        node.context.slice.clock = {
            if random.oneIn(8) { time += TimeSlice.length }
            return time
        }
    }

    /// The outgoing connections, in a deterministic order.
    var connections: [SimulatedConnection] {
        links.sorted { $0.key < $1.key }.compactMap(\.value.connection)
    }
}

/// A simulated TCP connection between two nodes, with the production session types at both ends.
final class SimulatedConnection {
    let caller: (machine: Int, boot: Int, peer: NodeID)
    let callee: (machine: Int, boot: Int)
    var link: OutboundPeerSession
    var rpc: RPCSession
    var input = IOBuffer()
    var replies = IOBuffer()
    var isCallerOpen = true
    var isCalleeOpen = true
    /// Arrival time of the last in-order frame, in either direction.
    var lastArrival: Int64 = 0

    init(
        caller: (machine: Int, boot: Int, peer: NodeID), callee: (machine: Int, boot: Int),
        session: UInt64, address: GrepvineAddress
    ) {
        self.caller = caller
        self.callee = callee
        link = OutboundPeerSession(peer: caller.peer)
        rpc = RPCSession(id: session, address: "\(address)")
    }
}

/// An event in the simulator's queue: a timer, a message delivery, a client action or a fault.
enum SimulatedEvent {
    case wake(machine: Int, boot: Int)
    case datagram([UInt8], from: Int, to: Int)
    /// Complete frames arrive at one end of a connection.
    case frames([UInt8], SimulatedConnection, toCallee: Bool)
    /// Part of a frame arrives over a slow link, at the node that accepted the connection.
    case partialFrame(SimulatedConnection)
    case connect(machine: Int, boot: Int, peer: NodeID)
    /// The handshake of a connection times out.
    case handshakeTimeout(SimulatedConnection)
    /// The node that opened the connection learns that it has closed. `closedAtCallee` is the same
    /// for the node that accepted it.
    case closedAtCaller(SimulatedConnection)
    case closedAtCallee(SimulatedConnection)
    case search(machine: Int, boot: Int)
    case index(machine: Int, boot: Int, TrigramIndexTask)
    indirect case compress(machine: Int, boot: Int, CompressionJob)
    indirect case execute(machine: Int, boot: Int, TransactionTask)
    /// A client's request reaches a node.
    case request(machine: Int, operation: Int)
    case clientDisconnect(machine: Int, boot: Int, session: UInt64)
    /// A node's response reaches the client.
    case response(Int, Response)
    case client(Int)
    case clientTimeout(Int)
    case direct(DirectClientEvent)
    case redis(RedisClientEvent)
    case nearCache(NearCacheEvent)
    case follower(FollowerEvent)
    /// The clients that stop reading take their next step.
    case stalledClients
    case fault(Int)
    /// A fault that has no schedule ends.
    case heal(FaultScheduleState.HealAction)
    /// The sides of the `ShiftingPartition` change.
    case shiftPartition
    /// The operator looks at the cluster and acts.
    case operate
    /// A machine's disk will fail its next sync.
    case syncFailure(machine: Int)
    /// All machines lose power. Each restarts with its own `powerOn` event.
    case blackout
    case powerOn(machine: Int)

    /// The machine that handles this event; nil for client and fault events.
    var machine: Int? {
        switch self {
        case .request(let machine, _), .wake(let machine, _), .connect(let machine, _, _),
            .search(let machine, _), .index(let machine, _, _), .compress(let machine, _, _),
            .execute(let machine, _, _), .clientDisconnect(let machine, _, _):
            machine
        case .datagram(_, _, let target): target
        case .frames(_, let connection, let toCallee):
            toCallee ? connection.callee.machine : connection.caller.machine
        case .handshakeTimeout(let connection), .closedAtCaller(let connection):
            connection.caller.machine
        case .closedAtCallee(let connection), .partialFrame(let connection):
            connection.callee.machine
        case .direct(let event): event.machine
        case .redis(let event): event.machine
        case .nearCache(let event): event.machine
        case .follower(let event): event.machine
        case .response, .client, .clientTimeout, .fault, .heal, .operate, .syncFailure, .blackout,
            .powerOn, .stalledClients, .shiftPartition:
            nil
        }
    }
}
