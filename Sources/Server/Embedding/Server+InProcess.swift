public import GrepvineClient
package import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineTransport
import Synchronization

/// Clients in the node's own process (docs/design/client.md).
extension Server {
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
    /// - Throws: Any failure of `GrepvineClient.start()`.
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
    package func clientConfiguration(seeds: [Address]) -> GrepvineClientConfiguration {
        var settings = GrepvineClientConfiguration(
            seeds: seeds, cluster: configuration.node.cluster)
        (settings.name, settings.hooks) = (configuration.node.name, configuration.hooks)
        return settings
    }

    /// Starts a client, with this node's TLS files unless it has its own.
    package func startClient(_ settings: GrepvineClientConfiguration) throws -> GrepvineClient {
        var settings = settings
        if settings.tls == nil, let files = configuration.tls, configuration.tlsMode != .accept {
            settings.tls =
                settings.credentials == nil ? files : TLSConfiguration(caFile: files.caFile)
        }
        let client = GrepvineClient(settings)
        try client.start()
        return client
    }

    /// Serves the pipe like an accepted RPC connection. It is exempt from the limit on clients.
    fileprivate func accept(_ pipe: MemoryPipe, id: UInt64, certificateName: String?) {
        guard stopDeadline == nil else { return pipe.close() }
        let connection = Connection(
            pipe, inputLimit: FrameHeader.maxFrameSize * 2,
            outputLimit: .max)
        var rpc = RPCSession(id: nextSessionID(), address: "in-process")
        rpc.origin.certificate = certificates?.identity(named: certificateName)
        rpc.answered.frontend = .inProcess
        let session = ServerSession(connection, rpc: rpc)
        session.inProcessID = id
        register(session)
        inProcessSessions[id] = sessions[session.id]
    }

    /// Waits in the poller like `runIteration`, and lets in-process clients read meanwhile.
    func pollLendingNode(until due: Instant) -> Int {
        let timeout = due - now.instant
        lentUntil = due
        gate.open()
        defer { gate.close() }
        return (try? poller.wait(timeout: timeout)) ?? 0
    }

    /// Serves a get on the client's thread, which must be inside the gate.
    fileprivate func read(_ key: Key, _ level: Consistency?, atLeast: Version?, on id: UInt64)
        -> (entry: Entry?, time: WallTime)?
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
            lentReads.record(since: time.instant, in: &node.context.metrics.operations)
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

    private weak var server: Server?
    /// The addresses that the node advertises to its peers and to clients.
    private let addresses: [Address]

    init(_ server: Server) {
        let (address, node) = (server.address, server.configuration.node)
        self.server = server
        addresses = [
            address,
            Address(host: node.clientHost ?? address.host, port: node.clientPort ?? address.port),
        ]
    }

    /// A later node may listen at the address of one that has stopped.
    func isAt(_ address: Address) -> Bool {
        addresses.contains(address) && server?.lifecycle.hasStopped == false
    }

    func connect(certificateName: String?) throws(Failure) -> (pipe: MemoryPipe, id: UInt64) {
        let (near, far): (MemoryPipe, MemoryPipe)
        do { (near, far) = try MemoryPipe.pair() } catch { throw Failure(.unavailable, "\(error)") }
        let id = Self.lastID.add(1, ordering: .relaxed).newValue
        guard let server else { throw .nodeStopped }
        try server.post { $0.accept(far, id: id, certificateName: certificateName) }
        return (near, id)
    }

    func read(_ key: Key, _ level: Consistency?, atLeast: Version?, on id: UInt64)
        -> (entry: Entry?, time: WallTime)?
    {
        guard let server else { return nil }
        return server.gate.enter { server.read(key, level, atLeast: atLeast, on: id) }
    }
}
