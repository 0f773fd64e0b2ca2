import CLinux
import Glibc
public import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineScan
import GrepvineServices
import GrepvineSessions
import GrepvineStorage
package import GrepvineTransport
import Synchronization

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
    // posts to a mailbox, the `lifecycle` and immutable properties. The exceptions are an
    // in-process client and a long script, which read from the node while `gate` excludes the
    // event loop.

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

    /// Work that another thread posts for the event loop.
    typealias Command = @Sendable (GrepvineServer) -> Void

    var node: Node { didSet { sessions.node = node } }
    var poller: Poller
    var log: LogWriter
    var listeners: Listeners
    let datagrams: DatagramSocket
    let wakeup: Wakeup
    let commands: Mailbox<Command>
    /// Work that the application has posted for the node's thread.
    let hostRequests: Mailbox<Command>
    private let searchReports: Mailbox<SearchResultBatch>
    private let searchThread: SearchThread
    private let matchThread: MatchThread
    /// Builds the trigram indexes of segments. The node requests only one at a time.
    private let indexThread: TaskThread<IndexBuildResult>
    /// Prefaults memory that the store is about to use, so that requests do not wait for page
    /// faults. If its queue is full, the node's thread takes the page fault.
    private let prefaultThread: Worker<HugePageToPrefault, Never>
    /// The gossip keys; nil without encryption.
    let vault: KeyVault?
    let keyringFile: KeyringFile?
    /// Nil without TLS.
    var certificates: NodeCertificates?
    /// Nil without a data directory.
    let disk: DiskWriter?
    private let coldReadThread: ColdReadThread?
    private let credentialThread: TaskThread<CredentialTask.Result>
    private let decodeThread: TaskThread<(Response, RequestID)>
    private let compressionThread: TaskThread<CompressionJob.Result>
    let transactionThread: TransactionThread
    private let freeThread: FreeThread
    /// The values of `NodeEffect.discard`, until their effects have been released.
    private var discarded: [any Sendable] = []
    /// When the event loop next pauses for `transactionThread`, if that waits.
    var nextLoan = Instant.start
    /// Until when only peers and quick requests are served, after a long command.
    private var restEnd = Instant.start
    /// The number of connections with TLS, as of the last periodic tasks.
    var encryptedSessionCount = 0
    /// The subscribers whose socket buffers have been enlarged.
    var enlargedSockets: Set<UInt64> = []
    let sessions: SessionTable
    var links: [NodeID: PeerLink] = [:]
    var peerArrivals: [NodeID: PeerArrival] = [:]
    /// Injects faults into peer traffic; nil without `--enable-chaos`.
    var faultFilter: FaultFilter?
    var addressBook = AddressBook()
    var turns = TurnMonitor()
    var lastSessionID: UInt64 = 1 << 16
    /// The effective client limit: `maxConnections`, or less if the file descriptor limit is too
    /// low.
    var clientLimit = 0
    /// IDs of the sessions accepted above the client limit, per front end, oldest first.
    var overflowSessions: [ServerSession.Frontend: [UInt64]] = [:]
    /// The request counter at the last metrics update, for computing requests per second.
    var previousRequestCount: UInt64 = 0
    /// Total bytes received and sent on connections that have been closed.
    var closedTraffic: (received: UInt64, sent: UInt64) = (0, 0)
    var nextPeriodicTasks = Instant.start
    /// When to resume accepting connections after a shortage.
    var acceptResumeTime: Instant?
    var nextLinkDeadline = Instant.distantFuture
    /// The deadline for graceful shutdown; nil until shutdown begins.
    var stopDeadline: Instant?
    /// The first stage of a shutdown; nil before and after it.
    var redisDrain: RedisDrain?
    /// False once the node has finished with its Redis clients. Its siblings read this.
    let servesRedisClients = Atomic(true)
    /// The other nodes of the process, if they all stop together.
    var siblings: [GrepvineServer] = []
    var now: MonotonicAndWallTime
    /// The fatal error that stopped the event loop, if any.
    package private(set) var failure: String?
    /// Whether the node has stopped because its disk failed or it could not create its threads. Any
    /// other failure is permanent: the node was removed from its cluster, another node has its
    /// identity, or records are lost.
    package var isFailureTemporary: Bool {
        lacksThreads || disk?.hasFailed == true && !hasLostRecords
    }
    private var lacksThreads = false
    private var hasLostRecords = false
    let lifecycle = ServerLifecycle()
    /// The earliest time at which the status is next sampled for `events`.
    var nextStatus = Instant.start
    var departure = Departure()
    /// Why the node has shut down without handing over its partitions, although it tried to.
    package var leaveFailure: String?
    /// Whether the node stops because it has left the cluster.
    private(set) var hasLeft = false
    /// Whether the node stops without any of the work of a shutdown.
    private var isKilled = false
    var metricsExporter: MetricsExporter?
    private var nextSpanBatch = Instant.start
    /// The sessions of the clients in this process, by their `inProcessID`.
    var inProcessSessions: [UInt64: ServerSession] = [:]
    let gate = NodeGate()
    /// When the event loop's next timer is due, while the gate is open.
    var lentUntil = Instant.start
    var lentReads = LentReadTimer()

    /// Binds the ports, loads the data directory and creates the node. Nothing is sent until the
    /// event loop runs.
    package init(_ configuration: GrepvineServerConfiguration, log: LogWriter) throws {
        try configuration.checkNames()
        certificates = try configuration.loadCertificates()
        now = SystemClock.now()
        poller = try Poller(capacity: 512)
        self.log = log
        let datagrams: DatagramSocket
        (listeners, datagrams) = try Listeners.bind(configuration)
        self.datagrams = datagrams
        let host = configuration.advertisedHost ?? configuration.listenHost
        address = GrepvineAddress(host: host, port: datagrams.local.port)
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
        let name = configuration.node.name
        matchThread = try Worker("\(name)-match", wakeup: wakeup, body: MatchThread.matchChanges)
        indexThread = try Worker("\(name)-index", capacity: 2, isBackground: true, wakeup: wakeup)
        prefaultThread = try Worker("\(name)-pages", capacity: 4, wakeup: wakeup) { pages, _ in
            // Runs at normal priority, because the node's thread cannot map or unmap memory while a
            // prefault is in progress.
            pages.serve { for page in $0 { page.prefault() } }
        }
        let stateFile = try configuration.dataDirectory.map {
            try StateFile(directory: $0)
        }
        keyringFile = configuration.dataDirectory.map {
            KeyringFile(directory: $0, fsync: configuration.fsync)
        }
        let keys = try GrepvineServer.loadKeyVault(configuration, keyringFile)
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
        let loadState = try GrepvineServer.loadState(
            from: stateFile?.directory, configuration.node, now: now)
        let joinIDFile = try JoinIDFile(configuration)
        configuration.node.staysOut = joinIDFile?.hasLeft(loadState) ?? false
        self.configuration = configuration
        var progress = log
        let loaded = try configuration.dataDirectory.map { directory in
            try WriteAheadLog.load(directory, for: loadState, configuration) {
                progress.write($0, at: SystemClock.now().wall)
            }
        }
        let writeAheadLog = loaded?.log
        try stateFile?.write(loadState)
        // The node bounds the number of password hashes and of decoded reads itself.
        credentialThread = try Worker("\(name)-logins", wakeup: wakeup)
        decodeThread = try Worker("\(name)-decode", wakeup: wakeup)
        transactionThread = try TransactionThread(name: name, wakeup: wakeup)
        freeThread = try FreeThread(name: name, wakeup: wakeup)
        compressionThread = try Worker("\(name)-compress", isBackground: true, wakeup: wakeup)
        coldReadThread = try writeAheadLog.map { [wakeup] _ in
            try ColdReadThread(
                "\(name)-values", capacity: ColdReadThread.capacity, wakeup: wakeup,
                body: ColdReadThread.readValues)
        }
        if let writeAheadLog, let stateFile {
            disk = try DiskWriter(
                writeAheadLog, stateFile: stateFile, joinIDFile: joinIDFile, wakeup: wakeup)
        } else {
            disk = nil
        }
        var seeded = configuration.node
        seeded.secret = SipHash.Key(
            low: .random(in: .min ... .max), high: .random(in: .min ... .max))
        let node = Node(
            configuration: seeded, state: loadState,
            seed: NodeID.random().high, now: SystemClock.now(), segmentLog: writeAheadLog,
            persisted: loaded?.contents)
        self.node = node
        sessions = SessionTable(node, clientTimeout: configuration.clientTimeout)
        node.context.slice.clock = SystemClock.coarseTime
        try disk?.open(node, now: now.instant)
        startTracing()
        if configuration.node.allowsChaos {
            faultFilter = FaultFilter(
                seed: NodeID.random().low, maxFrameSize: FrameHeader.maxFrameSize)
        }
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
        for case (let listener?, let token) in listeners.all {
            try poller.add(listener.descriptor, token: token, interest: .read)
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

    /// Makes the node stop, and returns immediately. The node first answers the commands that it
    /// has read from Redis clients, and then gives other requests in flight 2 seconds to finish.
    /// It remains a member of its cluster, whatever the configuration's `shutdown` says.
    public func stop() { _ = commands.post { $0.beginShutdown() } }

    /// Makes the node stop as if its process had been killed.
    package func kill() {
        _ = commands.post {
            $0.isKilled = true
            $0.stopDeadline = $0.now.instant
        }
    }

    /// Runs the event loop on a new thread, and then `completion`.
    package func start(completion: @escaping @Sendable () -> Void = {}) throws(ThreadShortage)
        -> WorkerThread
    {
        try WorkerThread.start(configuration.node.name) {
            self.loop()
            completion()
        }
    }

    /// Runs the event loop on the calling thread until the node stops.
    package func loop() {
        _ = lifecycle.begin()
        do {
            try startWorkers()
            serve()
        } catch {
            lacksThreads = true
            halt(error.description)
        }
        servesRedisClients.store(false, ordering: .relaxed)
        siblings = []
        close()
    }

    private func startWorkers() throws(ThreadShortage) {
        try searchThread.start(name: configuration.node.name)
        try disk?.start(name: configuration.node.name)
        try coldReadThread?.start()
        // Only the threads that start after this call inherit the short scheduler time slice.
        grepvine_shorten_time_slice()
        try indexThread.start()
        try prefaultThread.start()
        try matchThread.start()
        try credentialThread.start()
        try decodeThread.start()
        try compressionThread.start()
        try transactionThread.start()
        try freeThread.start()
    }

    private func serve() {
        logEvent(
            .info, "listening",
            [
                "address": .of(address), "resp": .count(respPort), "http": .count(httpPort),
                "id": .of(node.id),
            ])
        if faultFilter != nil { logEvent(.warning, "chaos-enabled") }
        raiseDescriptorLimit()
        now = node.advanceClock(SystemClock.now())
        node.holdRequestsWhileConnecting()
        while !shouldExit { runIteration() }
    }

    func handleReadiness(_ readiness: PollEvent) {
        switch readiness.token {
        case PollToken.wakeup: drainMailboxes()
        case PollToken.gossip: receiveDatagrams()
        case PollToken.rpc: accept(listeners.rpc)
        case PollToken.resp: if let listener = listeners.resp { accept(listener) }
        case PollToken.http: accept(listeners.http!)
        default:
            if let session = sessions[readiness.token] { handleReadiness(session, readiness) }
        }
    }

    private func drainMailboxes() {
        wakeup.clear()
        for command in commands.takeAll() { command(self) }
        for report in searchReports.takeAll() { node.handle(.searched(report), at: now) }
        for reports in matchThread.takeReports() { node.handle(.matched(reports), at: now) }
        for report in indexThread.takeReports() { node.handle(.indexed(report), at: now) }
        for result in compressionThread.takeReports() { node.handle(.compressed(result), at: now) }
        for (execution, id) in transactionThread.takeReports() {
            node.handle(.executed(execution, id), at: now)
        }
        for session in (coldReadThread?.takeReports() ?? []).compactMap({ sessions[$0] }) {
            sessions.coldValuesLoaded(for: session)
        }
        for result in credentialThread.takeReports() { node.handle(.credentials(result), at: now) }
        for (response, id) in decodeThread.takeReports() {
            node.context.perform(.reply(response, id))
        }
        serveHostRequests()
    }

    func logEvent(
        _ level: GrepvineLogEvent.Level, _ name: String,
        _ fields: KeyValuePairs<String, LogValue> = [:], hint: String? = nil
    ) {
        log.write(LogEvent(level, name, fields, hint: hint), at: now.wall)
    }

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
        transactionThread.stop()
        freeThread.stop()
        compressionThread.stop()
        for session in sessions.all { session.connection.close() }
        sessions.removeAll()
        inProcessSessions = [:]
        links = [:]
        listeners.close()
        datagrams.close()
        withDisk { $0.close(isKilled: isKilled, node, now: now.instant) }
        stopTracing()
        logEvent(.info, "stopped")
        exportMetrics()
        lifecycle.end(
            with: status(notReadyReason: failure ?? "the node has stopped"), hasLeft: isOutside)
        endDeparture()
    }

    /// Makes the event loop call `reply` once, which must not block. If the loop has ended, `reply`
    /// is called at once. The caller must have at most one probe outstanding.
    ///
    /// - Parameters:
    ///   - reloading: Whether the node first looks for new certificates.
    ///   - reply: The receiver of the report.
    package func probe(reloading: Bool, reply: @escaping @Sendable (EventLoopReport) -> Void) {
        do {
            try post { server in
                if reloading { server.reload() }
                reply(
                    EventLoopReport(
                        notReadyReason: server.node.notReadyReason,
                        isStopping: server.stopDeadline != nil))
            }
        } catch {
            reply(EventLoopReport(isStopping: hostRequests.hasClosed))
        }
    }

    private func reload() {
        logEvent(
            .info, "reloading",
            hint: "only certificates are read again; other settings need a restart")
        refreshCertificates()
    }
}

/// The order of work in an iteration of the event loop.
extension GrepvineServer {
    /// Runs one event loop iteration: polls, handles I/O, fires timers and sends the resulting
    /// output.
    private func runIteration() {
        let nextDiskWork = disk?.nextWork(node, now: now.instant) ?? .distantFuture
        let due = min(
            min(node.nextWake, nextPeriodicTasks), min(nextLinkDeadline, nextDiskWork),
            min(nextShutdownStep, faultFilter?.nextDue ?? .distantFuture))
        let isResting = now.instant < restEnd
        let timeout: Duration =
            isResting && !sessions.hasRunnable
            ? .milliseconds(1) : sessions.hasWork ? .zero : due - now.instant
        let isLent = !inProcessSessions.isEmpty || transactionThread.isRunning
        if isLent { lendNodeIfAwaited() }
        let count: Int
        do throws(SocketError) {
            if !isLent || sessions.hasWork || stopDeadline != nil {
                count = try poller.wait(timeout: timeout)
            } else {
                count = try pollLendingNode(until: due)
            }
        } catch {
            // The wait takes no resource, so its failure would last.
            return halt("the event loop cannot wait for events: \(error.reason)")
        }
        now = node.advanceClock(SystemClock.now())
        sessions.beginTurn()
        turns.begin(at: now.instant, coarseTime: SystemClock.coarseTime())
        let requests = node.requestCount
        let frames = node.peerFrameCount
        runTurn(events: count, isResting: isResting)
        guard let slow = turns.end(at: SystemClock.instant()) else { return }
        node.warn(
            "slow-turn",
            [
                "duration": .duration(slow.duration),
                "slowest_phase": .text(slow.slowestPhase.rawValue),
                "phase_duration": .duration(slow.phaseDuration),
                "requests": .count(node.requestCount &- requests),
                "peer_frames": .count(node.peerFrameCount &- frames),
                "hint":
                    "all clients of the node have waited; see SLOWLOG, and whether the process has a core",
            ])
    }

    /// Handles the poller's events, and all that is due.
    private func runTurn(events count: Int, isResting: Bool) {
        let hadBacklog = isResting || sessions.hasBacklog
        if hadBacklog { node.context.slice.finish() } else { node.context.slice.begin() }
        if faultFilter != nil { releaseDelayedTraffic() }
        for index in 0..<count { handleReadiness(poller[index]) }
        if isKilled { return }
        finish(.input)
        // With a write-ahead log, replies are sent later in the loop iteration, so that the records
        // of all sessions are written to the log together.
        sessions.executePrepared(repliesEarly: disk == nil) { flush($0) }
        if sessions.hasWork { sessions.resumeRunnable() }
        finish(.commands)
        if node.nextWake <= now.instant {
            node.handle(.wake, at: now)
            advanceDeparture()
            publishStatus()
            finish(.timers)
        }
        withDisk { $0.maintain(node, now: now.instant) }
        if nextPeriodicTasks <= now.instant { runPeriodicTasks() }
        if nextLinkDeadline <= now.instant { connectLinks() }
        if redisDrain != nil { advanceRedisDrain() }
        finish(.maintenance)
        drainEffects()
        finish(.output)
        if !isResting { runSlowWork(inNewSlice: hadBacklog) }
        deliverSpansIfDue()
        while let page = node.takeUpcomingPage() { _ = prefaultThread.post(page) }
        finish(.backlog)
    }

    private func finish(_ phase: TurnMonitor.Phase) {
        turns.finish(phase, coarseTime: SystemClock.coarseTime())
    }

    /// Gives the time slice to the backlog and to the work that has waited for memory. A long
    /// overrun is followed by a rest, in which the delayed requests complete their round trips.
    private func runSlowWork(inNewSlice: Bool) {
        if inNewSlice { node.context.slice.begin() }
        if sessions.hasBacklog { serveBacklog() }
        balanceMemory()
        let rest = -node.context.slice.remaining / 8
        guard rest > 2 * TimeSlice.length else { return }
        restEnd = SystemClock.instant() + .nanoseconds(min(rest, 10 * TimeSlice.length))
    }

    /// The sessions and the node's postponed work go first alternately.
    private func serveBacklog() {
        if sessions.turnCount % 2 == 0 { sessions.resumeThrottled() }
        if !node.context.slice.deferred.isEmpty { node.handle(.wake, at: now) }
        if sessions.turnCount % 2 == 1 { sessions.resumeThrottled() }
        drainEffects()
    }
}

/// Asynchronous reads of cold values, which have been spilled to disk.
extension GrepvineServer {
    /// Asks a worker thread to page in values that were spilled to disk, and resumes the session
    /// when they are in memory.
    func read(_ values: [ColdValueLocation], for session: ServerSession) {
        node.metrics.coldReads += UInt64(values.count)
        if coldReadThread?.post((session.id, values)) != true {
            sessions.coldValuesLoaded(for: session)
        }
    }
}

/// Executes the effects of the node's state machine: the actions, such as sending a reply, that it
/// asks the server to perform.
extension GrepvineServer {
    /// Executes all pending effects in order, then sends the resulting frames, replies and
    /// datagrams in batched system calls.
    func drainEffects() {
        repeat {
            sessions.performEffects { perform($0) }
            if !discarded.isEmpty { freeThread.discard(&discarded) }
            sendFrames()
            sessions.flushDirty { flush($0) }
            if !sessions.hasDirty { withDisk { $0.beginGroupCommit(node, now: now.instant) } }
        } while sessions.needsAnotherPass
        datagrams.flush()
        if node.hasFinishedIngestBatches {
            node.metrics.ingest.recordFinishedBatches(at: SystemClock.instant())
        }
    }

    private func perform(_ effect: NodeEffect) {
        switch effect {
        case .reply(let response, let id): reply(response, id)
        case .keys, .message, .invalidation, .monitorLine, .listClients, .disconnect,
            .closeSubscriber, .accessChanged:
            sessions.perform(effect)
            releaseClosedSessions()
        case .datagram(let bytes, let address): sendDatagram(bytes, to: address)
        case .keyring(let effect): perform(effect)
        case .peers(let peers): updatePeers(peers)
        case .dial(let peer): dial(peer)
        case .peerSource(let source, let advertised): recordSource(source, of: advertised)
        case .reconnect(let peer):
            if let session = links[peer]?.session { closeSession(session) }
        case .search(let task):
            if !searchThread.open(task) { node.handle(.searched(.rejection(task.id)), at: now) }
        case .searchNext(let id, let allowance): _ = searchThread.next(id, allowance: allowance)
        case .searchCancel(let id): searchThread.cancel(id)
        case .match(let command): _ = matchThread.post(command)
        case .index(let task): buildIndex(task)
        case .compress(let job): _ = compressionThread.post { job.run() }
        case .execute(let task): execute(task)
        case .cancelExecution: transactionThread.cancel()
        case .discard(let value): discarded.append(value)
        case .persist(let state): withDisk { $0.persist(state, node, now: now.instant) }
        case .log(let event): log.write(event, at: now.wall)
        case .resolve(let name): resolveSeed(name)
        case .diagnoseSeeds(let seeds): checkSeeds(seeds)
        case .chaos(let request, let id): reply(perform(request), id)
        case .credentials(let task): _ = credentialThread.post { task.run() }
        case .decode(let task, let id): _ = decodeThread.post { (task(), id) }
        case .resume(let client):
            sessions.perform(effect)
            guard let session = sessions[client], session.admissionDeadline != nil else { return }
            startHandshakeTimeout(of: session)
        case .halt(let reason): halt(reason)
        case .recordsLost(let damage): halt(lostRecords: damage)
        case .rejoin(let addresses):
            // The other effects of this boot are performed first.
            let boot = node.context.bootEpoch
            _ = commands.post {
                if $0.node.context.bootEpoch == boot { $0.rejoin(through: addresses) }
            }
        case .restart(let state):
            stopTracing()
            node = node.restarting(as: state)
            node.holdRequestsWhileConnecting()
            startTracing()
        case .shutDown:
            hasLeft = true
            beginShutdown()
        }
    }

    private func buildIndex(_ task: TrigramIndexTask) {
        // A node that spills values stores the index as a file, to save memory.
        let directory = node.store.configuration.spills ? configuration.dataDirectory : nil
        let isQueued = indexThread.post { [indexThread] in
            // A search that yields to this thread would otherwise wait for the kernel's next
            // scheduler tick. Each yield forfeits the rest of the time slice, so that is short.
            grepvine_shorten_time_slice()
            return task.run(directory: directory) {
                sched_yield()
                return indexThread.isStopping
            }
        }
        if !isQueued { node.handle(.indexed(task.failureReport), at: now) }
    }

    private func reply(_ response: Response, _ id: RequestID) {
        guard !sessions.reply(response, to: id), id.session == Self.departureSession else { return }
        handleDepartureReply(response)
    }

    /// Runs work that can block for seconds, such as a DNS lookup, on a separate thread, and then
    /// the command that it returns on the event loop. Returns false if no thread can be started.
    func detach(_ name: String, _ work: @escaping @Sendable () -> Command) -> Bool {
        if WorkerThread.detach(name, body: { [commands] in _ = commands.post(work()) }) {
            return true
        }
        warn(ofShortage: ThreadShortage(name: name))
        return false
    }

    /// Logs why something was refused or postponed that will be possible again.
    func warn(ofShortage reason: any Error) {
        node.warn("resource-shortage", ["reason": .text("\(reason)")])
    }

    private func resolveSeed(_ name: GrepvineAddress) {
        // If no thread can be created, the next periodic lookup tries again.
        _ = detach("resolve") {
            let found = ((try? Resolver.resolve(name)) ?? []).map(\.address)
            return { $0.node.handle(.resolved(name, found), at: $0.now) }
        }
    }

    private func checkSeeds(_ seeds: [GrepvineAddress]) {
        let check = SeedConnectivityCheck(
            cluster: configuration.node.cluster, node: node.id, certificates: certificates)
        _ = detach("seed-check") {
            let findings = check.findings(seeds)
            return { $0.node.handle(.seedsDiagnosed(findings), at: $0.now) }
        }
    }

    /// Stops the node with a fatal error.
    func halt(_ reason: String) {
        failure = reason
        disk?.halt()
        stopDeadline = now.instant
    }

    /// Stops the node without further output or a checkpoint, so that no reply depends on the loss,
    /// and the next start finds it again.
    private func halt(lostRecords damage: String) {
        guard let disk, !hasLostRecords else { return }
        hasLostRecords = true
        disk.freeze()
        let error = DataDirectoryError.recordsLost(damage, in: disk.stateFile.directory)
        logEvent(.error, "records-lost", ["reason": .text(error.description)])
        halt(error.description)
    }

    /// Bytes of unsent output at which a peer connection takes no more frames. Further frames stay
    /// in the peer's outbox, where they make the node apply backpressure.
    private static let maxPeerOutputBytes = 1 << 20

    /// Moves the frames queued for each peer to the outbound connection to that peer. If the
    /// connection is not up, the frames are discarded, since the node knows that the link is down.
    /// They are kept only while this node is still connecting back to a peer that connected first.
    private func sendFrames() {
        let peers: PeerTable = node.context.peers
        for index in peers.all.indices {
            // Through the array, reading a field would copy the peer's whole state.
            let (peer, outbox) = peers.all.withUnsafeBufferPointer {
                ($0[index].id, $0[index].outbox)
            }
            guard !outbox.isEmpty else { continue }
            guard let session = links[peer]?.session, session.link?.state == .up else {
                if !peers.all[index].isDialingBack { outbox.removeAll() }
                continue
            }
            guard session.connection.output.count < Self.maxPeerOutputBytes else {
                outbox.markBlocked()
                continue
            }
            if !injectFaults(outbox: outbox, of: peer, on: session) {
                outbox.drain(into: &session.connection.output)
            }
            sessions.markDirty(session)
        }
    }
}

/// Connects the event loop to the data directory.
extension GrepvineServer {
    /// Loads or creates the node's identity, with a boot epoch (the number of this run) above all
    /// previous ones. The persisted ID is used only if the node has joined a cluster; otherwise the
    /// ID is derived from the cluster and node names.
    static func loadState(
        from directory: String?, _ configuration: NodeConfiguration, now: MonotonicAndWallTime
    ) throws(DataDirectoryError) -> PersistedNodeState {
        let started = UInt64(max(1, now.wall.milliseconds))
        let persisted = try directory.flatMap(StateFile.read(in:))
        if let directory, let cluster = persisted?.topology?.cluster,
            cluster != configuration.cluster
        {
            throw DataDirectoryError(
                description: "\(directory) belongs to the cluster '\(cluster)', not"
                    + " '\(configuration.cluster)'; start with --cluster \(cluster) or with"
                    + " another directory")
        }
        let id = NodeID.derived(cluster: configuration.cluster, name: configuration.name)
        var state = PersistedNodeState(id: id, bootEpoch: 0)
        if let persisted, persisted.topology != nil { state = persisted }
        state.bootEpoch = max((persisted?.bootEpoch ?? 0) + 1, started)
        return state
    }

    /// Calls the disk writer and acts on its events. Returns nil without a data directory.
    @inline(__always)
    func withDisk<Value>(_ body: (DiskWriter) -> Value) -> Value? {
        guard let disk else { return nil }
        defer { disk.drainEvents { handle($0) } }
        return body(disk)
    }

    private func handle(_ event: DiskWriter.Event) {
        switch event {
        case .log(let event): log.write(event, at: now.wall)
        case .released(let session): sessions.markDirty(session)
        case .failed(let error):
            logEvent(
                .error, "disk-failed", ["reason": .text(error.description)],
                hint: "the node is stopping, so that it does not acknowledge writes that it could"
                    + " lose")
            halt(error.description)
        }
    }

    func updateDiskMetrics() {
        disk?.wal.recheckFreeSpace()
        node.metrics.disk = disk?.wal.metrics
        let syncAge: Duration? = withDisk { $0.checkProgress(now: now.instant) }
        node.metrics.disk?.syncAge = syncAge ?? .zero
    }
}

/// Hands the node's finished spans to the configuration's `spanSink`.
extension GrepvineServer {
    /// The number of spans that are handed over without waiting for `spanInterval`.
    private static let spanBatchSize = 256
    /// The time between batches. The node's periodic work wakes the event loop that often.
    private static let spanInterval = Duration.milliseconds(100)

    func startTracing() {
        guard configuration.spanSink != nil else { return }
        node.context.startTracing(seed: NodeID.random().high) { SystemClock.instant() }
    }

    @inline(__always)
    private func deliverSpansIfDue() {
        let count = node.context.spans.finishedCount
        if count > 0, count >= Self.spanBatchSize || nextSpanBatch <= now.instant { deliverSpans() }
    }

    /// Ends the open spans and hands over all of them, because the node stops.
    func stopTracing() {
        node.context.spans.endAll()
        if node.context.spans.finishedCount > 0 { deliverSpans() }
    }

    private func deliverSpans() {
        nextSpanBatch = now.instant + Self.spanInterval
        let records = node.context.spans.takeFinished()
        let offset = SystemClock.wallOffset()
        configuration.spanSink?.receive(
            GrepvineSpanBatch(
                cluster: configuration.node.cluster, node: configuration.node.name,
                count: records.count
            ) { records.map { $0.finished(wallOffset: offset) } })
    }
}

/// A node's reply to a probe, which shows that its event loop runs or has ended.
package struct EventLoopReport: Hashable, Sendable {
    /// The reason why the node cannot serve requests; nil if it can.
    package var notReadyReason: String?
    package var isStopping = false
}

/// Startup warnings about likely configuration mistakes.
extension GrepvineServer {
    /// Warns if the node's name differs from its persisted one, or its host resolves to loopback.
    /// For a node with seeds, also warns about a name derived from the host name and about an
    /// unreachable address.
    private func warnAboutIdentity(isPersistedMember: Bool) {
        let known = node.topology?.members.first { $0.id == node.id }?.name
        if let known, known != configuration.node.name {
            logEvent(
                .warning, "name-changed",
                ["name": .text(configuration.node.name), "persisted_name": .text(known)],
                hint: "the data directory belongs to member \(known), so this node runs as that"
                    + " member; if that is wrong, stop it and use another directory")
        }
        let bound = listeners.rpc.local.address
        if bound.isLoopback, !GrepvineAddress(host: configuration.listenHost, port: 0).isLoopback {
            logEvent(
                .warning, "listening-on-loopback",
                ["listen": .text(configuration.listenHost), "address": .of(bound)],
                hint: "this machine resolves the name to a loopback address, often in /etc/hosts;"
                    + " use --listen 0.0.0.0 with --advertise, so that other machines can connect")
        }
        guard !configuration.node.seeds.isEmpty else { return }
        if configuration.node.isNamedByHost, !isPersistedMember {
            logEvent(
                .warning, "name-from-host", ["name": .text(configuration.node.name)],
                hint: "the cluster identifies this node by its name; set --name so that the name"
                    + " survives a change of host name")
        }
        if node.topology?.members.count == 1, configuration.node.expectedNodes ?? 0 > 1 {
            logEvent(
                .warning, "expect-ignored",
                hint: "the data directory belongs to a single-node cluster, which new nodes can"
                    + " join; to join another cluster, empty the directory")
        }
        let remoteSeeds = configuration.node.seeds.filter { !$0.isLoopback }
        if address.isLoopback, let seed = remoteSeeds.first {
            logEvent(
                .warning, "address-unreachable", ["address": .of(address), "seed": .of(seed)],
                hint: "other machines cannot reach a loopback address; set --listen to an address"
                    + " that they can reach")
        }
    }
}

extension GrepvineAddress {
    /// Whether the address is reachable only from the local machine.
    package var isLoopback: Bool {
        host == "localhost" || host == "::1"
            || host.hasPrefix("127.") && !host.contains(where: \.isLetter)
    }
}
