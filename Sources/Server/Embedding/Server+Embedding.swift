public import Grepvine
package import GrepvineDistCore
package import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineServices
import GrepvineSessions
import GrepvineStorage
import GrepvineTransport
import Synchronization

/// API for embedding a node in an application.
extension GrepvineServer {
    /// Checks the settings, binds the ports, loads the data directory and creates the node. Nothing
    /// is sent until `run()` is called.
    ///
    /// - Parameter configuration: The node's settings.
    /// - Throws: A `GrepvineError`. The code is `bad-configuration` if a setting, a key or a
    ///   certificate is invalid or the node would be insecure (see `allowsInsecure`), and
    ///   `unavailable` if a port or the data directory cannot be used.
    public convenience init(_ configuration: GrepvineServerConfiguration) throws {
        do {
            let configuration = try configuration.completed()
            let name = configuration.node.name
            let log = configuration.hooks.logger.map { LogWriter(node: name, logger: $0) }
            try self.init(configuration, log: log ?? LogWriter(node: name))
        } catch let failure as GrepvineError {
            throw GrepvineError.notApplied(.badConfiguration, failure.message)
        } catch {
            throw GrepvineError.notApplied(
                error is TLSError ? .badConfiguration : .unavailable, "\(error)")
        }
    }

    /// Runs the node on a thread of its own until it has stopped. Call this method only once.
    ///
    /// Cancelling the task shuts the node down as the configuration's `shutdown` says, and this
    /// method then returns normally. It also returns after `stop()`, and after the node has left
    /// the cluster. The ports and the data directory are free by then.
    ///
    /// - Throws: `already-running` if the server has already been run, or `unavailable` if its
    ///   threads cannot be created or the node stops because of a fatal error.
    public func run() async throws {
        defer { keepCallerIsolation() }
        guard lifecycle.begin() else {
            throw GrepvineError.notApplied(
                .alreadyRunning, "the server has already been run; create a new one")
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { waiter in
                let isStarted = WorkerThread.detach(configuration.node.name) {
                    self.loop()
                    waiter.resume()
                }
                guard !isStarted else { return }
                halt(ThreadShortage(name: configuration.node.name).description)
                close()
                waiter.resume()
            }
        } onCancel: {
            shutDown()
        }
        if let failure { throw GrepvineError.notApplied(.unavailable, failure) }
    }

    /// Whether the node has joined a cluster, has received its partitions, can serve QUORUM reads
    /// and is not stopping.
    public var isReady: Bool { lifecycle.notReadyReason == nil }

    /// The reason why `isReady` is false, as text for people; nil if the node is ready.
    public var notReadyReason: String? { lifecycle.notReadyReason }

    /// Waits until `isReady` is true.
    ///
    /// - Parameter timeout: The time limit, or nil to wait for as long as the node runs.
    /// - Throws: `CancellationError` if the task is cancelled, `not-ready` if the node stops first,
    ///   or `timedOut` with the reason why the node is not ready.
    public func whenReady(timeout: Duration? = nil) async throws {
        defer { keepCallerIsolation() }
        let start = SystemClock.instant()
        try Task.checkCancellation()
        while let reason = notReadyReason {
            if lifecycle.hasStopped {
                throw GrepvineError.notApplied(.notReady, "the node stopped before it was ready")
            }
            if let timeout, SystemClock.instant() - start >= timeout {
                throw GrepvineError.notApplied(
                    .timedOut, "the node is not ready after \(timeout.clamped): \(reason)")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    package var hasStopped: Bool { lifecycle.hasStopped }
    /// Whether the node has stopped and is not a member of a cluster.
    package var hasLeftCluster: Bool { lifecycle.hasLeft }

    /// Queues `work`, which runs exactly once on the node's thread, at the latest during shutdown.
    func post(_ work: @escaping Command) throws(GrepvineError) {
        guard !hostRequests.post(work) else { return }
        if hostRequests.hasClosed { throw .nodeStopped }
        throw GrepvineError.notApplied(
            .overloaded, "\(hostRequests.capacity) calls are waiting for the node")
    }

    /// Runs `work` on the node's thread, and waits until it has passed on its result.
    func perform<Value: Sendable>(
        _ work: @escaping @Sendable (GrepvineServer, CheckedContinuation<Value, any Error>) -> Void
    ) async throws -> Value {
        defer { keepCallerIsolation() }
        guard lifecycle.hasStarted else {
            throw GrepvineError.notApplied(
                .notRunning, "the node is not running; call run() or use withServer")
        }
        return try await withCheckedThrowingContinuation { result in
            do { try post { work($0, result) } } catch { result.resume(throwing: error) }
        }
    }

    /// Returns a value that is computed from the node on its thread.
    package func inspect<Value: Sendable>(
        _ body: @escaping @Sendable (Node) -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        return try await perform { $1.resume(returning: body($0.node)) }
    }

    func serveHostRequests() {
        for work in hostRequests.takeAll() { work(self) }
    }
}

extension GrepvineError {
    static let nodeStopped = GrepvineError.notApplied(.notRunning, "the node has stopped")
}

/// Starts a node, waits until it is ready, runs `body`, and then shuts the node down as the
/// configuration's `shutdown` says.
///
///     try await withServer(configuration) { server in
///         let client = try server.makeClient()
///         …
///     }
///
/// - Parameters:
///   - configuration: The node's settings.
///   - body: The work to do with the running node.
/// - Returns: The result of `body`.
/// - Throws: The node's error if it cannot start or stops because of a fatal error,
///   `CancellationError` if the task is cancelled before the node is ready, or the error of `body`.
@discardableResult
public func withServer<Value>(
    _ configuration: GrepvineServerConfiguration, _ body: (GrepvineServer) async throws -> Value
) async throws -> Value {
    defer { keepCallerIsolation() }
    let server = try GrepvineServer(configuration)
    let running = Task { try await server.run() }
    do {
        try await server.whenReady()
        let value = try await body(server)
        running.cancel()
        try await running.value
        return value
    } catch {
        running.cancel()
        // If the node itself failed, throw the node's error, which is more informative than the one
        // caught here.
        try await running.value
        throw error
    }
}

/// The way in which an embedded node shuts down when the task that runs it is cancelled.
@nonexhaustive public enum GrepvineShutdown: Hashable, Sendable {
    /// The node stops and remains a member, as for a restart. No partition moves.
    case stop
    /// The node hands its partitions to the other members and then stops. If that is refused or
    /// takes longer than `timeout`, it logs `leave-failed` and stops as with `stop`.
    case leave(timeout: Duration)
}

/// Leaving the cluster at the request of the application.
extension GrepvineServer {
    /// The session in whose name the node proposes its own leave. No connection has this ID.
    static let departureSession: UInt64 = 1

    /// Hands the node's partitions to the other members, removes it from the cluster and stops it,
    /// like `grepvine leave`. Returns when the node has stopped.
    ///
    /// The leave joins a rebalance in progress. A node that has not joined a cluster only
    /// stops. The call ignores cancellation, so that a cancelled task can use it to clean up.
    ///
    /// - Parameter timeout: The time limit. With the default, nil, the call times out only after
    ///   25 seconds in which the handover has made no progress.
    /// - Throws: A `GrepvineError`, after which the node keeps running: `badRequest` if too few
    ///   members would remain for the replication factor, `overloaded` if they lack the space,
    ///   `conflict` if an operator aborts the leave, or `timedOut`. A leave that has begun
    ///   continues after a timeout. The code is `notRunning` if the node is not running, or is
    ///   stopped before it has left.
    public func leave(timeout: Duration? = nil) async throws {
        try await perform { $0.beginDeparture(timeout: timeout, caller: $1) }
    }

    /// Shuts the node down as its configuration says, and returns immediately.
    package func shutDown() { _ = commands.post { $0.shutDownAsConfigured() } }

    func shutDownAsConfigured() {
        let timeout: Duration? =
            if case .leave(let timeout) = configuration.shutdown { timeout } else { nil }
        let leaves = configuration.shutdown == nil ? disk == nil : timeout != nil
        guard leaves, stopDeadline == nil else { return beginShutdown() }
        node.announceStop()
        beginDeparture(timeout: timeout, caller: nil)
    }

    private func beginDeparture(timeout: Duration?, caller: CheckedContinuation<Void, any Error>?) {
        let limit = timeout.map { min(max($0, .zero), .seconds(365 * 86_400)) }
        let wait = limit ?? Departure.stallTimeout
        departure.add(
            Departure.Request(timeout: limit, deadline: now.instant + wait, caller: caller))
        guard stopDeadline == nil else { return }
        logEvent(
            .info, "leave-requested", ["timeout": .duration(wait)],
            hint: limit == nil ? "the timeout starts again whenever the handover advances" : nil)
        advanceDeparture()
    }

    func advanceDeparture() {
        guard !departure.requests.isEmpty, stopDeadline == nil else { return }
        guard let view = node.clusterView else { return beginShutdown() }
        let state = view.topology.member(node.id)?.state
        if node.isStopping, state != nil, !view.outlastsStoppingMembers {
            logEvent(.info, "leave-skipped", ["reason": "too few members keep running"])
            return beginShutdown()
        }
        let progress = Departure.Progress(
            plan: view.topology.plan?.epoch, remainingMoves: view.topology.remainingMoves,
            receivedBytes: view.storedBytesOfPlan)
        departure.record(progress, now: now.instant)
        take(departure.advance(state: state, now: now.instant))
    }

    func handleDepartureReply(_ response: Response) {
        let failure: GrepvineError? =
            if case .failure(let failure) = response { failure } else { nil }
        let isChanging = failure != nil && node.isStopping && node.clusterView?.isChanging == true
        take(departure.handleReply(failure, isClusterChanging: isChanging, now: now.instant))
    }

    /// Starts the node again without its data, unless it is about to stop.
    func rejoin(through addresses: [GrepvineAddress]) {
        guard departure.requests.isEmpty, stopDeadline == nil else { return beginShutdown() }
        for session in sessions.inOrder { closeSession(session) }
        drainEffects()
        stopTracing()
        node = node.rejoining(through: addresses)
        node.holdRequestsWhileConnecting()
        startTracing()
        publishStatus()
    }

    /// Whether the node has left its cluster, or never joined one.
    var isOutside: Bool { hasLeft || node.topology?.member(node.id) == nil }

    /// Answers the callers that still wait when the node has stopped.
    func endDeparture() {
        let reason = failure ?? "the node was stopped before it had left"
        // The cluster may have accepted the leave, which then continues without this process.
        let stopped = GrepvineError(.notRunning, reason, isDefinite: false)
        for request in departure.takeRequests() {
            request.caller?.resume(with: isOutside ? .success(()) : .failure(stopped))
        }
    }

    private func take(_ step: Departure.Step) {
        switch step {
        case .wait: break
        case .propose:
            let id = RequestID(session: Self.departureSession, number: 0)
            let process = configuration.node.process
            let leave = TopologyChange.leave([process.isEmpty ? configuration.node.name : process])
            guard node.isStopping else { return node.submit(leave, id) }
            // The council drains all stopping members in one plan. This only finds a refusal.
            handleDepartureReply(node.topologyReport(after: leave))
        case .stop: beginShutdown()
        case .fail(let requests, var failure):
            guard !requests.isEmpty else { return }
            if failure.code == .timedOut {
                failure.message += node.rebalanceObstacles.map { "; \($0)" }.joined()
            }
            let isUsual = node.isStopping && failure.code == .badRequest
            logEvent(
                isUsual ? .info : .warning, isUsual ? "leave-skipped" : "leave-failed",
                ["reason": .text(failure.message)])
            for request in requests { request.caller?.resume(throwing: failure) }
            guard requests.contains(where: { $0.caller == nil }) else { return }
            if !isUsual { leaveFailure = failure.message }
            beginShutdown()
        }
    }
}

/// Clients in the node's own process (docs/design/client.md).
extension GrepvineServer {
    /// Creates and starts a client that reaches this node without a socket, and the other nodes
    /// over the network.
    ///
    /// The client takes this node's address, seeds, cluster name, zone and hooks. If the node
    /// connects to its peers with TLS and `configure` sets no `tls`, the client trusts the node's
    /// CA. Unless it has `credentials`, it then also presents the node's certificate, which has all
    /// permissions. A client has the same identity on every node, including this one.
    ///
    /// The client outlives the node, and stops when it is shut down or released.
    ///
    /// - Parameter configure: Changes the client's settings before it starts.
    /// - Returns: A running client.
    /// - Throws: `bad-configuration` if a setting is invalid.
    public func makeClient(
        _ configure: (inout GrepvineClientConfiguration) throws -> Void = { _ in }
    ) throws -> GrepvineClient {
        var settings = clientConfiguration(seeds: [address] + configuration.node.seeds)
        settings.zone = configuration.node.zone.isEmpty ? nil : configuration.node.zone
        settings.inProcessNode = InProcessAccess(self)
        try configure(&settings)
        return try startClient(settings)
    }

    /// The settings for a client of this node's cluster, except those for TLS.
    package func clientConfiguration(seeds: [GrepvineAddress]) -> GrepvineClientConfiguration {
        var settings = GrepvineClientConfiguration(
            seeds: seeds, cluster: configuration.node.cluster)
        settings.name = configuration.node.name
        settings.hooks = configuration.hooks
        return settings
    }

    /// Starts a client, with this node's TLS files unless it has its own.
    package func startClient(_ settings: GrepvineClientConfiguration) throws -> GrepvineClient {
        var settings = settings
        if settings.tls == nil, let files = configuration.tls, configuration.tlsMode != .accept {
            settings.tls =
                settings.credentials == nil ? files : GrepvineTLSConfiguration(caFile: files.caFile)
        }
        let client = GrepvineClient(settings)
        try client.start()
        return client
    }

    /// Serves the pipe like an accepted RPC connection. It is exempt from the limit on clients.
    fileprivate func accept(_ pipe: MemoryPipe, id: UInt64, certificateName: String?) {
        guard stopDeadline == nil else { return pipe.close() }
        let connection = Connection(
            pipe, inputLimit: FrameHeader.maxFrameSize * 2, outputLimit: .max)
        let rpc = RPCSession(id: nextSessionID(), address: "in-process")
        rpc.origin.certificate = certificates?.identity(named: certificateName)
        rpc.answered.frontend = .inProcess
        let session = ServerSession(connection, id: rpc.id, .rpc(rpc))
        session.socket.inProcessID = id
        session.isInProcess = true
        if register(session) { inProcessSessions[id] = session }
    }

    /// Waits in the poller like `runIteration`, and lets in-process clients read meanwhile.
    func pollLendingNode(until due: Instant) throws(SocketError) -> Int {
        let timeout = due - now.instant
        lentUntil = due
        gate.open()
        defer { gate.close() }
        return try poller.wait(timeout: timeout)
    }

    /// Serves a get on the client's thread, which must be inside the gate.
    fileprivate func read(
        _ key: GrepvineKey, _ level: GrepvineConsistency?, atLeast: GrepvineVersion?, on id: UInt64
    )
        -> (entry: StoredEntry?, time: GrepvineTime)?
    {
        let time = SystemClock.now()
        // Timers that are due come first. After a pause of the process, they find out what the node
        // may have missed.
        guard time.instant < lentUntil, !hasUndurableRecords,
            inProcessSessions[id]?.mayGet(key) == true
        else { return nil }
        let wall = node.advanceClock(time).wall
        let entry = node.readImmediately(key, level: level, atLeast: atLeast)
        if entry != nil {
            lentReads.record(since: time.instant, in: &node.metrics.operations)
        }
        // A read that finds a corrupt record starts a recovery.
        if !node.context.isDrained || node.nextWake < lentUntil { wakeup.signal() }
        return entry.map { ($0, wall) }
    }

    /// Whether the store has records that no reply may reveal yet (rule D1).
    private var hasUndurableRecords: Bool {
        guard let disk else { return false }
        return node.replica.hasUnpersisted || disk.awaitsSync
    }
}

/// Times the reads that run on a client's thread. They take so little time that a second clock
/// reading would slow them noticeably, so one measurement is recorded for several reads.
struct LentReadTimer {
    private static let readsPerMeasurement = 16

    private var remaining = 0
    private var nanoseconds: Int64 = 0

    mutating func record(since start: Instant, in metrics: inout OperationMetrics) {
        if remaining == 0 {
            remaining = Self.readsPerMeasurement
            nanoseconds = SystemClock.instant().nanoseconds - start.nanoseconds
        }
        remaining -= 1
        metrics.record(
            .inProcess, RPCOperation.get.rawValue, named: RPCOperation.get.name,
            nanoseconds: nanoseconds, count: 1)
    }
}

/// A client's weak reference to a server, so that a stopped server and its data can be freed.
private struct InProcessAccess: InProcessNode {
    private static let lastID = Atomic<UInt64>(0)

    private weak var server: GrepvineServer?
    /// The addresses that the node advertises to its peers and to clients.
    private let addresses: [GrepvineAddress]

    init(_ server: GrepvineServer) {
        let address = server.address
        let node = server.configuration.node
        self.server = server
        addresses = [
            address,
            GrepvineAddress(
                host: node.clientHost ?? address.host, port: node.clientPort ?? address.port),
        ]
    }

    /// A later node may listen at the address of one that has stopped.
    func isAt(_ address: GrepvineAddress) -> Bool {
        addresses.contains(address) && server?.lifecycle.hasStopped == false
    }

    func connect(certificateName: String?) throws(GrepvineError) -> (pipe: MemoryPipe, id: UInt64) {
        let (near, far): (MemoryPipe, MemoryPipe)
        do { (near, far) = try MemoryPipe.pair() } catch {
            throw GrepvineError.notApplied(.unavailable, "\(error)")
        }
        let id = Self.lastID.add(1, ordering: .relaxed).newValue
        guard let server else { throw .nodeStopped }
        try server.post { $0.accept(far, id: id, certificateName: certificateName) }
        return (near, id)
    }

    func read(
        _ key: GrepvineKey, _ level: GrepvineConsistency?, atLeast: GrepvineVersion?, on id: UInt64
    )
        -> (entry: StoredEntry?, time: GrepvineTime)?
    {
        guard let server else { return nil }
        return server.gate.enter { server.read(key, level, atLeast: atLeast, on: id) }
    }
}
