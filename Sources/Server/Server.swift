import CLinux
public import GrepvineDistCore
public import GrepvineEngine
import GrepvineFrontends
import GrepvineGossip
import GrepvineScan
import GrepvineStorage
public import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Settings of an embedded server: the node's configuration plus listening ports, persistence and
/// connection limits.
public struct GrepvineServerConfiguration: Sendable {
    /// The node's settings, such as its name, cluster, seeds and memory limit.
    public var node = NodeConfiguration()
    /// The host or IP address to listen on. The default is `127.0.0.1`.
    public var listenHost = "127.0.0.1"
    /// The port for RPC (TCP) and gossip (UDP). The default is 7946; 0 selects a free port.
    public var port: UInt16 = 7946
    /// The port for Redis clients. The default is 7379; 0 selects a free port, and nil disables the
    /// endpoint.
    public var respPort: UInt16? = 7379
    /// The HTTP port. The default is 8379; 0 selects a free port, and nil disables the endpoint.
    public var httpPort: UInt16? = 8379
    /// The host that peers and clients use to reach this node. The default, nil, uses `listenHost`.
    public var advertisedHost: String?
    /// The directory for the node's identity, write-ahead log and checkpoint. With the default,
    /// nil, the node keeps everything in memory.
    public var dataDirectory: String?
    /// When the write-ahead log is synced to disk. The default is `batch`.
    public var fsync = NodeSyncPolicy.batch
    /// The initial gossip encryption keys: at most three, of which the first is used to encrypt.
    /// They are ignored if the data directory already contains a keyring.
    public var gossipKeys: [GrepvineSecretKey] = []
    /// The gossip encryption mode. The default, nil, requires encryption if any keys are configured
    /// or persisted, and otherwise turns it off.
    public var gossipEncryption: NodeGossipEncryption?
    /// The maximum number of client connections over all ports. The default is 10,000. Peer
    /// connections do not count, so clients cannot partition the cluster.
    public var maximumConnections = 10_000
    /// How long a client may take to finish sending a command or to read its replies before it is
    /// disconnected. The default is 30 seconds. Idle connections and transfers of at least 1 KiB/s
    /// do not time out.
    public var patience = Duration.seconds(30)
    /// Whether the node's name was derived from the host name because none was configured.
    package var isNamedByHost = false

    /// The memory limit in bytes of a node that spills values to disk; nil if the node does not
    /// spill.
    var coldLimit: Int? {
        dataDirectory == nil || node.limits.eviction != .noeviction ? nil : node.limits.memory
    }

    /// Creates a configuration with the default settings.
    public init() {}
}

/// A Grepvine node embedded in this process. A single event loop thread owns the node and its
/// sockets.
///
/// ```swift
/// let server = try GrepvineServer(GrepvineServerConfiguration())
/// try await server.run()  // until the task is cancelled
/// ```
///
/// To run a node for the duration of a closure, use `withServer(_:_:)`.
public final class GrepvineServer: @unchecked Sendable {
    // Sendable: only the event loop thread touches mutable state. Other threads use `stop`, which
    // posts to a mailbox, the atomic `lifecycle` flags and immutable properties.

    /// The maximum size of a value that the wire protocol supports, in bytes (16 MiB).
    public static let largestValue = 16 << 20

    /// The effective configuration, including the node's default name and bound addresses.
    public let configuration: GrepvineServerConfiguration
    /// The advertised host and the bound RPC and gossip port. Clients can use it as a seed.
    public let address: GrepvineAddress
    /// The bound port for Redis clients, or 0 if that endpoint is disabled.
    public let respPort: UInt16
    /// The bound HTTP port, or 0 if that endpoint is disabled.
    public let httpPort: UInt16

    /// A message from another thread to the event loop.
    enum Command: Sendable {
        case stop
        case resolved(NodeID, Address, SocketAddress?)
        case resolvedSeed(Address, [Address])
        case inquired([SeedFinding])
    }

    // Exclusivity checks are off because only the event loop thread uses the node, which is passed
    // `inout` throughout an iteration.
    @exclusivity(unchecked) var node: Node
    @exclusivity(unchecked) var poller: Poller
    var log: LogWriter
    let listeners: Listeners
    let datagrams: DatagramSocket
    let wakeup: Wakeup
    let commands: Mailbox<Command>
    let reports: Mailbox<SearchReport>
    let search: SearchThread
    let indexes: Mailbox<IndexReport>
    let indexThread: IndexThread
    let pageThread: PageThread
    let state: StateFile?
    /// The gossip keys; nil without encryption.
    let vault: KeyVault?
    let keyringFile: KeyringFile?
    /// The write-ahead log. It and the disk thread are nil without a data directory.
    let records: RecordFiles?
    let disk: DiskThread?
    let diskReports: Mailbox<DiskThread.Report>?
    /// IDs of the sessions whose cold values have been read from disk.
    let valuesThere: Mailbox<UInt64>
    let valueThread: ValueThread?
    /// Whether the disk thread has a job whose report is still outstanding.
    @exclusivity(unchecked) var isDiskBusy = false
    /// Whether a disk write or fsync has failed. No further output is sent after that.
    @exclusivity(unchecked) var hasDiskFailed = false
    /// Total bytes of input buffered from clients that are not reading their replies.
    @exclusivity(unchecked) var readAhead = 0
    /// Sessions whose replies wait for an fsync that has not started yet.
    @exclusivity(unchecked) var waitingForDisk: [Session] = []
    /// Sessions covered by the fsync in progress, each with the output offset that it may send
    /// afterwards.
    @exclusivity(unchecked) var underSync: [(session: Session, end: UInt64)] = []
    @exclusivity(unchecked) var nextSync = Instant.start
    @exclusivity(unchecked) var nextMarks = Instant.start
    /// The earliest time at which `disk-full` may be logged again.
    var nextRefusalNote = Instant.start
    @exclusivity(unchecked) var sessions: [UInt64: Session] = [:]
    /// The session that received the last reply, cached because consecutive replies often go to the
    /// same session.
    @exclusivity(unchecked) var latest: Session?
    /// Fast path replies taken from the node for delivery to their sessions.
    @exclusivity(unchecked) var replies = PlainReplies()
    @exclusivity(unchecked) var links: [NodeID: Link] = [:]
    /// Injects faults into peer traffic; nil without `--enable-chaos`.
    @exclusivity(unchecked) var edge: FaultyEdge?
    var gossipAddresses: [Address: SocketAddress] = [:]
    @exclusivity(unchecked) var touched: [Session] = []
    /// Whether a session processed more input while output was being flushed.
    @exclusivity(unchecked) var hasResumed = false
    /// Number of event loop iterations so far.
    @exclusivity(unchecked) var turns: UInt64 = 0
    /// Sessions with remaining work, to be resumed in the next iteration.
    @exclusivity(unchecked) var goingOn: [Session] = []
    /// FIFO queue of sessions whose next command waits for the node to have capacity.
    @exclusivity(unchecked) var starved: [Session] = []
    /// Redis sessions that received input in this iteration. `prefetches` lists the keys that their
    /// commands access.
    @exclusivity(unchecked) var filled: [Session] = []
    @exclusivity(unchecked) var prefetches: [RecordStore.Prefetch] = []
    var lastSession: UInt64 = 1 << 16
    /// Records Redis clients' commands for MONITOR and SLOWLOG.
    let commandLog = CommandLog()
    /// The effective client limit: `maxConnections`, or less if the file descriptor limit is too
    /// low.
    var clientLimit = 0
    /// IDs of the sessions accepted above the client limit, per front end, oldest first.
    var spare: [Session.Face: [UInt64]] = [:]
    /// The request counter at the last metrics update, for computing requests per second.
    var requestsBefore: UInt64 = 0
    /// Total bytes received and sent on connections that have been closed.
    var closedTraffic: (received: UInt64, sent: UInt64) = (0, 0)
    /// Number of inbound sessions that belong to peers.
    var peerSessions = 0
    @exclusivity(unchecked) var nextSweep = Instant.start
    /// When to resume accepting connections after running out of file descriptors.
    var acceptsAgain: Instant?
    @exclusivity(unchecked) var nextLinkTry = Instant.distantFuture
    /// The deadline for graceful shutdown; nil until shutdown begins.
    @exclusivity(unchecked) var stopDeadline: Instant?
    @exclusivity(unchecked) var now: Moment
    /// The fatal error that stopped the event loop, if any.
    package internal(set) var failure: String?
    let lifecycle = Lifecycle()

    /// Binds the ports, loads the data directory and creates the node, which logs to standard
    /// error. Nothing is sent until `run()` is called.
    ///
    /// - Throws: An error if a port cannot be bound, the data directory is unusable, the gossip
    ///   keys are invalid, or the node or cluster name exceeds 64 bytes.
    public convenience init(_ configuration: GrepvineServerConfiguration) throws {
        let configuration = configuration.named
        try self.init(configuration, log: LogWriter(node: configuration.node.name))
    }

    /// Binds the ports, loads the data directory and creates the node, which passes its log events
    /// to a closure. Nothing is sent until `run()` is called.
    ///
    /// - Parameters:
    ///   - configuration: The server's settings.
    ///   - log: Receives the events of all levels. It runs on the node's thread and must not block.
    /// - Throws: An error if a port cannot be bound, the data directory is unusable, the gossip
    ///   keys are invalid, or the node or cluster name exceeds 64 bytes.
    public convenience init(
        _ configuration: GrepvineServerConfiguration,
        log: @escaping @Sendable (NodeLogEvent) -> Void
    ) throws {
        let configuration = configuration.named
        try self.init(
            configuration, log: LogWriter(node: configuration.node.name, handler: log))
    }

    /// Binds the ports, loads the data directory and creates the node. Nothing is sent until the
    /// event loop runs.
    package init(_ configuration: ServerConfiguration, log: LogWriter) throws {
        for name in [configuration.node.name, configuration.node.cluster]
        where name.utf8.count > GossipLimit.memberName {
            throw Failure(.badRequest, "the name \(name) is \(name.utf8.count) bytes, the limit is"
                + " \(GossipLimit.memberName)")
        }
        now = SystemClock.now()
        poller = try Poller(capacity: 512)
        self.log = log
        let datagrams: DatagramSocket
        (listeners, datagrams) = try Listeners.bind(configuration)
        self.datagrams = datagrams
        let host = configuration.advertisedHost ?? configuration.listenHost
        address = Address(host: host, port: datagrams.local.port)
        respPort = listeners.resp?.local.port ?? 0
        httpPort = listeners.http?.local.port ?? 0
        wakeup = try Wakeup()
        commands = Mailbox(capacity: 1024, wakeup: wakeup)
        reports = Mailbox(
            capacity: configuration.node.limits.searches * 4, wakeup: wakeup)
        search = try SearchThread(
            reports: reports, capacity: configuration.node.limits.searches)
        indexes = Mailbox(capacity: IndexThread.capacity, wakeup: wakeup)
        let coldLimit = configuration.coldLimit
        indexThread = try IndexThread(
            reports: indexes, directory: coldLimit == nil ? nil : configuration.dataDirectory)
        pageThread = try PageThread()
        state = try configuration.dataDirectory.map {
            try StateFile(directory: $0, fsync: configuration.fsync)
        }
        keyringFile = configuration.dataDirectory.map {
            KeyringFile(directory: $0, fsync: configuration.fsync)
        }
        let keys = try Server.vault(configuration, keyringFile)
        vault = keys?.vault
        var configuration = configuration
        configuration.node.keyring = vault?.ring
        configuration.node.gossipEncryption =
            configuration.gossipEncryption ?? (vault == nil ? .off : .require)
        configuration.node.address = address
        configuration.node.respPort = respPort
        configuration.node.httpPort = httpPort
        self.configuration = configuration
        let remembered = try Server.remembered(state, configuration.node, now: now)
        try state?.write(remembered)
        records = try configuration.dataDirectory.map {
            try RecordFiles(directory: $0, owner: remembered.id, policy: configuration.fsync)
        }
        let reports =
            records == nil ? nil : Mailbox<DiskThread.Report>(capacity: 64, wakeup: wakeup)
        diskReports = reports
        valuesThere = Mailbox(capacity: .max, wakeup: wakeup)
        valueThread =
            records == nil ? nil : try ValueThread(reports: valuesThere)
        disk = try records.map {
            try DiskThread(directory: $0.directory, reports: reports!)
        }
        var progress = log
        // A node that spills loads log files into a quarter of its memory limit. The rest is for
        // the keys of cold values.
        let memory = coldLimit.map { $0 / 4 } ?? configuration.node.limits.memory
        let kept = try records?.read(memory: memory) {
            progress.write($0, at: SystemClock.now().wall)
        }
        node = Node(
            configuration: configuration.node, state: remembered,
            seed: NodeID.random().high, now: SystemClock.now(), keeper: records, kept: kept)
        try openRecords()
        edge = Server.edge(configuration.node)
        countStateWrites()
        try watch()
        if let keys { noteKeys(keys.vault.ring, isFromFile: keys.isFromFile) }
        warnOfIdentity(isRemembered: remembered.topology != nil)
    }

    /// Loads or creates the node's identity, with a boot epoch above all previous ones. The
    /// persisted ID is used only if the node has joined a cluster; otherwise the ID is derived from
    /// the cluster and node names.
    private static func remembered(
        _ file: StateFile?, _ configuration: NodeConfiguration, now: Moment
    ) throws(StateError) -> PersistentState {
        let started = UInt64(max(1, now.wall.milliseconds))
        let kept = try file?.read()
        if let file, let cluster = kept?.topology?.cluster, cluster != configuration.cluster {
            throw StateError(
                description: "\(file.directory) belongs to the cluster '\(cluster)', not"
                    + " '\(configuration.cluster)'; start with --cluster \(cluster) or with"
                    + " another directory")
        }
        var state =
            kept?.topology == nil
            ? PersistentState(
                id: .derived(cluster: configuration.cluster, name: configuration.name),
                bootEpoch: 0) : kept!
        state.bootEpoch = max((kept?.bootEpoch ?? 0) + 1, started)
        return state
    }

    private func watch() throws(SocketError) {
        try poller.add(wakeup.descriptor, token: Token.wakeup, interest: .read)
        try poller.add(datagrams.descriptor, token: Token.gossip, interest: .read)
        try poller.add(listeners.rpc.descriptor, token: Token.rpc, interest: .read)
        if let resp = listeners.resp {
            try poller.add(resp.descriptor, token: Token.resp, interest: .read)
        }
        if let http = listeners.http {
            try poller.add(http.descriptor, token: Token.http, interest: .read)
        }
    }

    /// Poller tokens of the server's own descriptors. Session IDs, which are also tokens, start
    /// above them.
    enum Token {
        static let wakeup: UInt64 = 0
        static let gossip: UInt64 = 1
        static let rpc: UInt64 = 2
        static let resp: UInt64 = 3
        static let http: UInt64 = 4
    }

    /// Requests a graceful shutdown and returns immediately. Safe to call from any thread.
    public func stop() { _ = commands.post(.stop) }

    /// Runs the event loop on a new thread.
    package func start() -> WorkerThread {
        WorkerThread(configuration.node.name) { self.loop() }
    }

    /// Runs the event loop on the calling thread until the node stops.
    package func loop() {
        search.start(name: configuration.node.name)
        indexThread.start(name: configuration.node.name)
        pageThread.start(name: configuration.node.name)
        disk?.start(name: configuration.node.name)
        valueThread?.start(name: configuration.node.name)
        // Called after starting the workers, which would otherwise inherit the short time slice.
        grepvine_shorten_time_slice()
        note(
            LogEvent(
                .info, "listening",
                [
                    "address": .of(address), "resp": .count(respPort), "http": .count(httpPort),
                    "id": .of(node.id),
                ]))
        if edge != nil { note(LogEvent(.warning, "chaos-enabled")) }
        claimDescriptors()
        while !isOver { turn() }
        close()
    }

    /// Stops accepting connections and announces by gossip that the node is leaving. Requests in
    /// flight get two seconds to finish.
    private func beginStopping() {
        guard stopDeadline == nil else { return }
        stopDeadline = now.instant + .seconds(2)
        watchListeners([])
        for session in sessions.values { session.beginsNothing = true }
        node.handle(.leaving, at: now)
    }

    private var isOver: Bool {
        guard let stopDeadline else { return false }
        return stopDeadline <= now.instant || !node.isAnswering && !holdsAnswers
    }

    /// Runs one event loop iteration: polls, handles I/O, fires timers and sends the resulting
    /// output.
    private func turn() {
        let own = min(
            min(nextSweep, nextLinkTry), min(nextDiskWork, stopDeadline ?? .distantFuture))
        let due = min(min(node.nextWake, own), edge?.nextDue ?? .distantFuture)
        let count = (try? poller.wait(timeout: hasWork ? .zero : due - now.instant)) ?? 0
        now = node.moment(SystemClock.now())
        turns += 1
        if edge != nil { letOn() }
        for index in 0..<count { ready(poller[index]) }
        executeFilled()
        if hasWork { takeTurns() }
        if node.nextWake <= now.instant {
            node.handle(.wake, at: now)
            lifecycle.note(isReady: node.unreadiness == nil)
        }
        tendDisk()
        if nextSweep <= now.instant { sweep() }
        if nextLinkTry <= now.instant { connectLinks() }
        settle()
        if let page = node.takeUpcomingPage() { pageThread.prefault(page) }
    }

    func ready(_ readiness: Readiness) {
        switch readiness.token {
        case Token.wakeup: takeMessages()
        case Token.gossip: takeDatagrams()
        case Token.rpc: accept(listeners.rpc) { self.rpcSession($0) }
        case Token.resp: accept(listeners.resp!) { self.respSession($0) }
        case Token.http: accept(listeners.http!) { self.httpSession($0) }
        default:
            if let session = sessions[readiness.token] { ready(session, readiness) }
        }
    }

    private func takeMessages() {
        wakeup.clear()
        var batch: [Command] = []
        commands.drain(into: &batch)
        for command in batch {
            switch command {
            case .stop: beginStopping()
            case .resolved(let peer, let address, let found): resolved(peer, address, found)
            case .resolvedSeed(let name, let found):
                node.handle(.resolved(name, found), at: now)
            case .inquired(let findings): node.handle(.inquired(findings), at: now)
            }
        }
        var found: [SearchReport] = []
        reports.drain(into: &found)
        for report in found { node.handle(.searched(report), at: now) }
        var made: [IndexReport] = []
        indexes.drain(into: &made)
        for report in made { node.handle(.indexed(report), at: now) }
        takeValues()
    }

    func note(_ event: LogEvent) { log.write(event, at: now.wall) }

    private func close() {
        search.stop()
        indexThread.stop()
        pageThread.stop()
        valueThread?.stop()
        for session in sessions.values { session.connection.close() }
        sessions = [:]
        closeRecords()
        note(LogEvent(.info, "stopped"))
        lifecycle.end()
    }
}
