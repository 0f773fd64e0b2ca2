import CLinux
import Glibc
public import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineScan
import GrepvineServices
import GrepvineStorage
package import GrepvineTransport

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
    // posts to a mailbox, the `lifecycle` and immutable properties. The exception is an
    // in-process client, which reads from the node while `gate` excludes the event loop.

    /// The maximum size of a value that the wire protocol supports, in bytes (16 MiB).
    public static let maxValueSize = ClusterSetting.valueSizeRange.upperBound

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
        /// A shutdown as the configuration says.
        case shutDown
        case kill
        case resolved(NodeID, Address, SocketAddress?)
        case resolvedGossipHost(Address, SocketAddress?)
        case resolvedSeed(Address, [Address])
        case seedsChecked([SeedDiagnosis])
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
    /// Work that the application has posted for the node's thread.
    let hostRequests: Mailbox<@Sendable (Server) -> Void>
    let searchReports: Mailbox<SearchResultBatch>
    let searchThread: SearchThread
    let matchThread: MatchThread
    let indexReports: Mailbox<IndexBuildResult>
    let indexThread: IndexThread
    let prefaultThread: PrefaultThread
    let stateFile: StateFile?
    var joinIDFile: JoinIDFile?
    /// The gossip keys; nil without encryption.
    let vault: KeyVault?
    let keyringFile: KeyringFile?
    /// Nil without TLS.
    var certificates: NodeCertificates?
    /// Nil without a data directory.
    let disk: DiskWriter?
    /// IDs of the sessions that can resume, because the spilled values that they waited for have
    /// been read from disk.
    let coldReadReports: Mailbox<UInt64>
    let coldReadThread: ColdReadThread?
    let credentialThread: TaskThread<CredentialTask.Result>
    let decodeThread: TaskThread<(Response, RequestID)>
    let compressionThread: TaskThread<CompressionJob.Result>
    /// Until when only peers and quick requests are served, after a long command.
    @exclusivity(unchecked) var restEnd = Instant.start
    var eviction = ClientEviction()
    var nextEviction = Instant.start
    /// The subscribers whose socket buffers have been enlarged.
    var enlargedSockets: Set<UInt64> = []
    @exclusivity(unchecked) var sessions: [UInt64: ServerSession] = [:]
    /// The session that received the last reply, cached because consecutive replies often go to the
    /// same session.
    @exclusivity(unchecked) var lastRepliedSession: ServerSession?
    /// Replies to plain GETs and SETs (the fast path), taken from the node for delivery to their
    /// sessions.
    @exclusivity(unchecked) var fastPathReplies = FastPathReplies()
    @exclusivity(unchecked) var links: [NodeID: PeerLink] = [:]
    /// The peers that have connected to this node recently.
    var peerArrivals: [NodeID: PeerArrival] = [:]
    /// Injects faults into peer traffic; nil without `--enable-chaos`.
    @exclusivity(unchecked) var faultFilter: FaultFilter?
    var gossipHosts = HostCache()
    @exclusivity(unchecked) var dirtySessions: [ServerSession] = []
    /// Whether a session processed more input while output was being flushed.
    @exclusivity(unchecked) var hasResumed = false
    /// Number of event loop iterations so far.
    @exclusivity(unchecked) var iteration: UInt64 = 0
    /// Sessions with remaining work, to be resumed in the next iteration.
    @exclusivity(unchecked) var runnableSessions: [ServerSession] = []
    /// FIFO queue of sessions whose next command waits for the node to have capacity.
    @exclusivity(unchecked) var throttledSessions: [ServerSession] = []
    /// Redis sessions that received input in this iteration. `prefetches` lists the keys that their
    /// commands access.
    @exclusivity(unchecked) var sessionsWithInput: [ServerSession] = []
    @exclusivity(unchecked) var prefetches: [RecordStore.Prefetch] = []
    var lastSessionID: UInt64 = 1 << 16
    /// Records Redis clients' commands for MONITOR and SLOWLOG.
    let commandLog = CommandMonitoring()
    /// The effective client limit: `maxConnections`, or less if the file descriptor limit is too
    /// low.
    var clientLimit = 0
    /// IDs of the sessions accepted above the client limit, per front end, oldest first.
    var overflowSessions: [ServerSession.Frontend: [UInt64]] = [:]
    /// The request counter at the last metrics update, for computing requests per second.
    var previousRequestCount: UInt64 = 0
    /// Total bytes received and sent on connections that have been closed.
    var closedTraffic: (received: UInt64, sent: UInt64) = (0, 0)
    /// Number of inbound sessions that belong to peers.
    var peerSessionCount = 0
    @exclusivity(unchecked) var nextPeriodicTasks = Instant.start
    /// When to resume accepting connections after running out of file descriptors.
    var acceptResumeTime: Instant?
    @exclusivity(unchecked) var nextLinkDeadline = Instant.distantFuture
    /// The deadline for graceful shutdown; nil until shutdown begins.
    @exclusivity(unchecked) var stopDeadline: Instant?
    @exclusivity(unchecked) var now: MonotonicAndWallTime
    /// The fatal error that stopped the event loop, if any.
    package internal(set) var failure: String?
    /// Whether the node has stopped because its disk failed. Any other failure is permanent: the
    /// node was removed from its cluster, or another node has its identity.
    package internal(set) var isFailureTemporary = false
    let lifecycle = ServerLifecycle()
    /// The earliest time at which the status is next sampled for `events`.
    var nextStatus = Instant.start
    var departure = Departure()
    /// Whether the node stops because it has left the cluster.
    var hasLeft = false
    /// Whether the node stops without any of the work of a shutdown.
    @exclusivity(unchecked) var isKilled = false
    var metricsExporter: MetricsExporter?
    @exclusivity(unchecked) var nextSpanBatch = Instant.start
    /// The sessions of the clients in this process, by their `inProcessID`.
    @exclusivity(unchecked) var inProcessSessions: [UInt64: ServerSession] = [:]
    let gate = NodeGate()
    /// When the event loop's next timer is due, while the gate is open.
    @exclusivity(unchecked) var lentUntil = Instant.start
    @exclusivity(unchecked) var lentReads = LentReadTimer()

    /// Binds the ports, loads the data directory and creates the node. Nothing is sent until the
    /// event loop runs.
    package init(_ configuration: ServerConfiguration, log: LogWriter) throws {
        try configuration.checkNames()
        certificates = try configuration.loadCertificates()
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
        hostRequests = Mailbox(capacity: 1024, wakeup: wakeup)
        searchReports = Mailbox(
            capacity: configuration.node.limits.maxConcurrentSearches * 4, wakeup: wakeup)
        let threads = configuration.grepThreads ?? ProcessLimits.current.grepThreads(nodes: 1) ?? 1
        searchThread = try SearchThread(
            reports: searchReports, capacity: configuration.node.limits.maxConcurrentSearches,
            pool: threads > 1 ? SearchPool(name: configuration.node.name, count: threads) : nil)
        matchThread = try MatchThread(name: configuration.node.name, wakeup: wakeup)
        indexReports = Mailbox(capacity: IndexThread.capacity, wakeup: wakeup)
        indexThread = try IndexThread(reports: indexReports)
        prefaultThread = try PrefaultThread()
        stateFile = try configuration.dataDirectory.map {
            try StateFile(directory: $0)
        }
        keyringFile = configuration.dataDirectory.map {
            KeyringFile(directory: $0, fsync: configuration.fsync)
        }
        let keys = try Server.loadKeyVault(configuration, keyringFile)
        vault = keys?.vault
        var configuration = configuration
        configuration.node.keyring = vault?.ring
        configuration.node.gossipEncryption =
            configuration.gossipEncryption ?? (vault == nil ? .off : .require)
        if configuration.authenticatesClients { configuration.node.requiresAuthentication = true }
        if configuration.requiresTLS { configuration.node.requiresNodeCertificates = true }
        configuration.node.cpuClock = ScriptClock.read
        configuration.node.address = address
        if configuration.isOwnSeed { configuration.node.seeds.append(address) }
        configuration.node.respPort = respPort
        configuration.node.httpPort = httpPort
        let loadState = try Server.loadState(
            from: stateFile?.directory, configuration.node, now: now)
        let joinIDFile = try JoinIDFile(configuration)
        configuration.node.staysOut = joinIDFile?.hasLeft(loadState) ?? false
        (self.configuration, self.joinIDFile) = (configuration, joinIDFile)
        try stateFile?.write(loadState)
        let writeAheadLog = try configuration.dataDirectory.map {
            try WriteAheadLog(directory: $0, owner: loadState.id, policy: configuration.fsync)
        }
        coldReadReports = Mailbox(capacity: .max, wakeup: wakeup)
        // The node bounds the number of password hashes and of decoded reads itself.
        credentialThread = try TaskThread(
            "\(configuration.node.name)-logins", capacity: .max, wakeup: wakeup)
        decodeThread = try TaskThread(
            "\(configuration.node.name)-decode", capacity: .max, wakeup: wakeup)
        compressionThread = try TaskThread(
            "\(configuration.node.name)-compress", capacity: .max, isBackground: true,
            wakeup: wakeup)
        coldReadThread =
            writeAheadLog == nil ? nil : try ColdReadThread(reports: coldReadReports)
        disk = try writeAheadLog.map { [wakeup] in try DiskWriter($0, wakeup: wakeup) }
        var progress = log
        // A node that spills values to disk loads log files into only a quarter of its memory
        // limit. The rest is needed for the keys of the values that stay on disk.
        let limits = configuration.node.applying(loadState.topology?.settings).limits
        let memory = limits.maxMemory.map { limits.eviction == .noeviction ? $0 / 4 : $0 }
        let persisted = try writeAheadLog?.read(memory: memory) {
            progress.write($0, at: SystemClock.now().wall)
        }
        node = Node(
            configuration: configuration.node, state: loadState,
            seed: NodeID.random().high, now: SystemClock.now(), segmentLog: writeAheadLog,
            persisted: persisted)
        node.context.slice.clock = SystemClock.coarseTime
        try disk?.open(&node, now: now.instant)
        startTracing()
        faultFilter = Server.makeFaultFilter(configuration.node)
        updateStateFileMetrics()
        try registerSockets()
        if let keys { logKeyring(keys.vault.ring, isFromFile: keys.isFromFile) }
        warnAboutIdentity(isPersistedMember: loadState.topology != nil)
        warnAboutSecurity()
        refreshCertificates()
        metricsExporter = configuration.hooks.metrics.map {
            MetricsExporter($0, node: configuration.node.name)
        }
    }

    private func registerSockets() throws(SocketError) {
        try poller.add(wakeup.descriptor, token: PollToken.wakeup, interest: .read)
        try poller.add(datagrams.descriptor, token: PollToken.gossip, interest: .read)
        try poller.add(listeners.rpc.descriptor, token: PollToken.rpc, interest: .read)
        if let resp = listeners.resp {
            try poller.add(resp.descriptor, token: PollToken.resp, interest: .read)
        }
        if let http = listeners.http {
            try poller.add(http.descriptor, token: PollToken.http, interest: .read)
        }
    }

    /// Poller tokens of the server's own descriptors. Session IDs, which are also tokens, start
    /// above them.
    enum PollToken {
        static let wakeup: UInt64 = 0
        static let gossip: UInt64 = 1
        static let rpc: UInt64 = 2
        static let resp: UInt64 = 3
        static let http: UInt64 = 4
    }

    /// Makes the node stop, and returns immediately. Requests in flight get 2 seconds to finish.
    /// The node remains a member of its cluster, whatever the configuration's `shutdown` says.
    public func stop() { _ = commands.post(.stop) }

    /// Makes the node stop as if its process had been killed.
    package func kill() { _ = commands.post(.kill) }

    /// Runs the event loop on a new thread.
    package func start() -> WorkerThread {
        WorkerThread(configuration.node.name) { self.loop() }
    }

    /// Runs the event loop on the calling thread until the node stops.
    package func loop() {
        _ = lifecycle.begin()
        searchThread.start(name: configuration.node.name)
        indexThread.start(name: configuration.node.name)
        prefaultThread.start(name: configuration.node.name)
        disk?.start(name: configuration.node.name)
        coldReadThread?.start(name: configuration.node.name)
        // Shorten this thread's scheduler time slice only after starting the worker threads, which
        // would otherwise inherit it.
        grepvine_shorten_time_slice()
        logEvent(
            LogEvent(
                .info, "listening",
                [
                    "address": .of(address), "resp": .count(respPort), "http": .count(httpPort),
                    "id": .of(node.id),
                ]))
        if faultFilter != nil { logEvent(LogEvent(.warning, "chaos-enabled")) }
        raiseDescriptorLimit()
        now = node.advanceClock(SystemClock.now())
        node.holdRequestsWhileConnecting()
        while !shouldExit { runIteration() }
        close()
    }

    /// Stops accepting connections and announces by gossip that the node is leaving. Requests in
    /// flight get two seconds to finish.
    func beginShutdown() {
        guard stopDeadline == nil else { return }
        stopDeadline = now.instant + .seconds(2)
        watchListeners([])
        for session in sessions.values {
            session.drain(node: &node)
            if session.hasInterruptedFeed { markDirty(session) }
        }
        node.handle(.leaving, at: now)
        publishStatus()
    }

    private var shouldExit: Bool {
        guard let stopDeadline else { return false }
        return stopDeadline <= now.instant
            || !node.hasRequestsInFlight && disk?.hasRepliesAwaitingSync != true
                && !sessions.values.contains(where: \.hasHTTPRequest)
    }

    func handleReadiness(_ readiness: PollEvent) {
        switch readiness.token {
        case PollToken.wakeup: drainMailboxes()
        case PollToken.gossip: receiveDatagrams()
        case PollToken.rpc: accept(listeners.rpc) { self.rpcSession($0) }
        case PollToken.resp: accept(listeners.resp!) { self.respSession($0) }
        case PollToken.http: accept(listeners.http!) { self.httpSession($0) }
        default:
            if let session = sessions[readiness.token] { handleReadiness(session, readiness) }
        }
    }

    private func drainMailboxes() {
        wakeup.clear()
        var batch: [Command] = []
        commands.drain(into: &batch)
        for command in batch {
            switch command {
            case .stop: beginShutdown()
            case .shutDown: shutDownAsConfigured()
            case .kill: (isKilled, stopDeadline) = (true, now.instant)
            case .resolved(let peer, let address, let found): handleResolved(peer, address, found)
            case .resolvedGossipHost(let host, let found): handleResolved(gossipHost: host, found)
            case .resolvedSeed(let name, let found):
                node.handle(.resolved(name, found), at: now)
            case .seedsChecked(let findings): node.handle(.seedsDiagnosed(findings), at: now)
            }
        }
        var found: [SearchResultBatch] = []
        searchReports.drain(into: &found)
        for report in found { node.handle(.searched(report), at: now) }
        var matched: [[ChangeMatchReport]] = []
        matchThread.reports.drain(into: &matched)
        for reports in matched { node.handle(.matched(reports), at: now) }
        var built: [IndexBuildResult] = []
        indexReports.drain(into: &built)
        for report in built { node.handle(.indexed(report), at: now) }
        for result in compressionThread.takeResults() { node.handle(.compressed(result), at: now) }
        handleColdReadsDone()
        for result in credentialThread.takeResults() { node.handle(.credentials(result), at: now) }
        for (response, id) in decodeThread.takeResults() {
            node.context.effects.append(.reply(response, id))
        }
        serveHostRequests()
    }

    func logEvent(_ event: LogEvent) { log.write(event, at: now.wall) }

    /// Releases the threads, ports and data directory, and resumes the waiting callers.
    func close() {
        stopDeadline = now.instant
        hostRequests.close()
        serveHostRequests()
        searchThread.stop()
        matchThread.stop()
        indexThread.stop()
        prefaultThread.stop()
        coldReadThread?.stop()
        credentialThread.stop()
        decodeThread.stop()
        compressionThread.stop()
        for session in sessions.values { session.connection.close() }
        (sessions, inProcessSessions) = ([:], [:])
        listeners.close()
        datagrams.close()
        withDisk { $0.close(isKilled: isKilled, &node, now: now.instant) }
        stateFile?.unlock()
        stopTracing()
        logEvent(LogEvent(.info, "stopped"))
        exportMetrics()
        lifecycle.end(
            with: status(notReadyReason: failure ?? "the node has stopped"), hasLeft: isOutside)
        endDeparture()
    }
}
