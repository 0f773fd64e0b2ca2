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

/// What a process adds to a node's own configuration.
public struct GrepvineServerConfiguration: Sendable {
    public var node = NodeConfiguration()
    /// The host to listen on; the node's address is what peers are told.
    public var listenHost = "127.0.0.1"
    /// RPC on TCP and gossip on UDP, same number; 0 lets the system choose.
    public var port: UInt16 = 7946
    /// nil for no Redis face, 0 lets the system choose.
    public var respPort: UInt16? = 7379
    public var httpPort: UInt16? = 8379
    /// The host that peers and clients are told; nil is the listening host.
    public var advertisedHost: String?
    /// Where the node keeps what it must remember; nil for nowhere.
    public var dataDirectory: String?
    public var fsync = NodeSyncPolicy.batch
    /// Gossip keys of a node that does not remember any: up to three, the first one seals.
    public var gossipKeys: [GrepvineSecretKey] = []
    /// Nil requires it when there are keys, given or remembered.
    public var gossipEncryption: NodeGossipEncryption?
    /// Clients at once; peers come on top, so that clients cannot part a cluster.
    public var maximumConnections = 10_000
    /// A client that stops in the midst of a command, or does not take its answers, is cut off
    /// after this. One that asks for nothing may stay.
    public var patience = Duration.seconds(30)
    /// The node's name is the host's, because nobody gave it one.
    package var isNamedByHost = false

    /// How much memory a node may take that leaves other values to its disk; nil for one that does
    /// not.
    var coldLimit: Int? {
        dataDirectory == nil || node.limits.eviction != .noeviction ? nil : node.limits.memory
    }

    public init() {}
}

/// A node in this process: one thread that owns the node and everything it talks through.
///
/// ```swift
/// let server = try GrepvineServer(GrepvineServerConfiguration())
/// try await server.run()  // until the task is cancelled
/// ```
///
/// or, for as long as a closure runs, `withServer(configuration) { server in … }`.
public final class GrepvineServer: @unchecked Sendable {
    // Sendable: `run` owns all mutable state on its thread; other threads reach it only through
    // `stop`, which goes through a mailbox, and the addresses, which never change.

    /// The most that a value may be on this version's wire, in bytes.
    public static let largestValue = 16 << 20

    public let configuration: GrepvineServerConfiguration
    /// Where it really listens.
    public let address: GrepvineAddress
    public let respPort: UInt16
    public let httpPort: UInt16

    enum Command: Sendable {
        case stop
        case resolved(NodeID, Address, SocketAddress?)
        case resolvedSeed(Address, [Address])
        case inquired([SeedFinding])
    }

    // Passed down for a whole turn; the thread of `run` is its only user.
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
    /// Copies of the node's records, and who waits for the disk; nil for a node in memory.
    let records: RecordFiles?
    let disk: DiskThread?
    let diskReports: Mailbox<DiskThread.Report>?
    /// Sessions whose values were read from the disk.
    let valuesThere: Mailbox<UInt64>
    let valueThread: ValueThread?
    /// The disk thread has something to do, and will report.
    @exclusivity(unchecked) var isDiskBusy = false
    /// Writing or syncing has failed: nothing leaves any more.
    @exclusivity(unchecked) var hasDiskFailed = false
    /// Bytes that clients have sent while their answers were not read.
    @exclusivity(unchecked) var readAhead = 0
    /// Sessions with answers that no sync is under way for.
    @exclusivity(unchecked) var waitingForDisk: [Session] = []
    /// How much of each session's output may leave after the sync under way.
    @exclusivity(unchecked) var underSync: [(session: Session, end: UInt64)] = []
    @exclusivity(unchecked) var nextSync = Instant.start
    @exclusivity(unchecked) var nextMarks = Instant.start
    /// When the log may say again that the disk takes no more.
    var nextRefusalNote = Instant.start
    @exclusivity(unchecked) var sessions: [UInt64: Session] = [:]
    /// Who was answered last: the next answer is often for the same.
    @exclusivity(unchecked) var latest: Session?
    /// Taken from the node, to be handed to the sessions.
    @exclusivity(unchecked) var replies = PlainReplies()
    @exclusivity(unchecked) var links: [NodeID: Link] = [:]
    /// Nil unless the node may be told to disturb its traffic with peers.
    @exclusivity(unchecked) var edge: FaultyEdge?
    var gossipAddresses: [Address: SocketAddress] = [:]
    @exclusivity(unchecked) var touched: [Session] = []
    /// Some session went on with its input while what was to be sent was sent.
    @exclusivity(unchecked) var hasResumed = false
    /// Rounds of the loop so far.
    @exclusivity(unchecked) var turns: UInt64 = 0
    /// Sessions with more to do than fits one turn.
    @exclusivity(unchecked) var goingOn: [Session] = []
    /// Sessions whose next command waits for room in the node, first come, first served.
    @exclusivity(unchecked) var starved: [Session] = []
    /// Redis connections that were read in this turn, and the keys that they will touch.
    @exclusivity(unchecked) var filled: [Session] = []
    @exclusivity(unchecked) var prefetches: [RecordStore.Prefetch] = []
    var lastSession: UInt64 = 1 << 16
    /// What Redis clients ask.
    let commandLog = CommandLog()
    /// Clients at once; fewer than configured when the process may not have the descriptors.
    var clientLimit = 0
    /// Sessions beyond that limit, in the order in which they came.
    var spare: [Session.Face: [UInt64]] = [:]
    /// Requests up to the latest sweep.
    var requestsBefore: UInt64 = 0
    /// Bytes of connections that are over.
    var closedTraffic: (received: UInt64, sent: UInt64) = (0, 0)
    /// Sessions of other nodes among `sessions`.
    var peerSessions = 0
    @exclusivity(unchecked) var nextSweep = Instant.start
    /// Listeners are not watched until then: there were no descriptors left.
    var acceptsAgain: Instant?
    @exclusivity(unchecked) var nextLinkTry = Instant.distantFuture
    /// When to end at the latest, once the end has been asked for.
    @exclusivity(unchecked) var stopDeadline: Instant?
    @exclusivity(unchecked) var now: Moment
    /// Why the loop ended, when nobody had asked it to.
    package internal(set) var failure: String?
    let lifecycle = Lifecycle()

    /// Binds everything and makes the node; nothing is sent before `run`. Logs to standard error.
    public convenience init(_ configuration: GrepvineServerConfiguration) throws {
        let configuration = configuration.named
        try self.init(configuration, log: LogWriter(node: configuration.node.name))
    }

    /// Binds everything and makes the node, passing every log event to `log`. That closure blocks
    /// the node's own thread: hand the event on, and do nothing slow.
    public convenience init(
        _ configuration: GrepvineServerConfiguration,
        log: @escaping @Sendable (NodeLogEvent) -> Void
    ) throws {
        let configuration = configuration.named
        try self.init(
            configuration, log: LogWriter(node: configuration.node.name, handler: log))
    }

    /// Binds everything and makes the node; nothing is sent before `run`.
    package init(_ configuration: ServerConfiguration, log: LogWriter) throws {
        for name in [configuration.node.name, configuration.node.cluster]
        where name.utf8.count > GossipLimit.memberName {
            throw Failure(.badRequest, "the name \(name) is longer than 64 bytes")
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
        // The rest of the limit is for the keys of all the others.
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

    /// Who the node was, or who it becomes; its boot epoch is above all earlier ones. Only a member
    /// has an identity to keep: before, the names say who it is.
    private static func remembered(
        _ file: StateFile?, _ configuration: NodeConfiguration, now: Moment
    ) throws(StateError) -> PersistentState {
        let started = UInt64(max(1, now.wall.milliseconds))
        let kept = try file?.read()
        if let file, let cluster = kept?.topology?.cluster, cluster != configuration.cluster {
            throw StateError(
                description: "\(file.directory) belongs to the cluster '\(cluster)', and this node"
                    + " was started for '\(configuration.cluster)': start it with --cluster"
                    + " \(cluster), or with another directory")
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

    /// What the poller's tokens below the sessions mean.
    enum Token {
        static let wakeup: UInt64 = 0
        static let gossip: UInt64 = 1
        static let rpc: UInt64 = 2
        static let resp: UInt64 = 3
        static let http: UInt64 = 4
    }

    /// Asks the loop to end; from any thread or signal-safe context of a thread.
    public func stop() { _ = commands.post(.stop) }

    /// Runs the loop on a thread of its own.
    package func start() -> WorkerThread {
        WorkerThread(configuration.node.name) { self.loop() }
    }

    /// The loop, on the thread of whoever calls. Returns after `stop`.
    package func loop() {
        search.start(name: configuration.node.name)
        indexThread.start(name: configuration.node.name)
        pageThread.start(name: configuration.node.name)
        disk?.start(name: configuration.node.name)
        valueThread?.start(name: configuration.node.name)
        // After them, who would inherit it.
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

    /// No more connections are taken and gossip hears that the node goes; requests under way may
    /// finish.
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

    /// One round: wait, take what came, let time pass, send what follows.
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
