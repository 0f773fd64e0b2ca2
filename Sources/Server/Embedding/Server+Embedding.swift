import GrepvineClient
import GrepvineDistCore
package import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// API for embedding a node in an application.
extension Server {
    /// Checks the settings, binds the ports, loads the data directory and creates the node. Nothing
    /// is sent until `run()` is called.
    ///
    /// - Parameter configuration: The node's settings.
    /// - Throws: A `GrepvineFailure`. The code is `badConfiguration` if a setting, a key or a
    ///   certificate is invalid or the node would be insecure (see `allowsInsecure`), and
    ///   `unavailable` if a port or the data directory cannot be used.
    public convenience init(_ configuration: GrepvineServerConfiguration) throws {
        do {
            let configuration = try configuration.completed()
            let name = configuration.node.name
            let log = configuration.hooks.logger.map { LogWriter(node: name, logger: $0) }
            try self.init(configuration, log: log ?? LogWriter(node: name))
        } catch let failure as Failure {
            throw Failure(.badConfiguration, failure.message)
        } catch {
            throw Failure(error is TLSError ? .badConfiguration : .unavailable, "\(error)")
        }
    }

    /// Runs the node on a thread of its own until it has stopped. Call this method only once.
    ///
    /// Cancelling the task shuts the node down as the configuration's `shutdown` says, and this
    /// method then returns normally. It also returns after `stop()`, and after the node has left
    /// the cluster. The ports and the data directory are free by then.
    ///
    /// - Throws: `alreadyRunning` if the server has already been run, or `unavailable` if its
    ///   thread cannot be created or the node stops because of a fatal error.
    public func run() async throws {
        guard lifecycle.begin() else {
            throw Failure(.alreadyRunning, "the server has already been run; create a new one")
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { waiter in
                let isStarted = WorkerThread.detach(configuration.node.name) {
                    self.loop()
                    waiter.resume()
                }
                guard !isStarted else { return }
                halt("cannot create the node's thread")
                close()
                waiter.resume()
            }
        } onCancel: {
            _ = commands.post(.shutDown)
        }
        if let failure { throw Failure(.unavailable, failure) }
    }

    /// Whether the node has joined a cluster, has recovered its partitions, can serve QUORUM reads
    /// and is not stopping.
    public var isReady: Bool { lifecycle.notReadyReason == nil }

    /// The reason why `isReady` is false, as text for people; nil if the node is ready.
    public var notReadyReason: String? { lifecycle.notReadyReason }

    /// Waits until `isReady` is true.
    ///
    /// - Parameter timeout: The time limit, or nil to wait for as long as the node runs.
    /// - Throws: `CancellationError` if the task is cancelled, `notReady` if the node stops first,
    ///   or `timedOut` with the reason why the node is not ready.
    public func whenReady(timeout: Duration? = nil) async throws {
        let start = SystemClock.instant()
        try Task.checkCancellation()
        while let reason = notReadyReason {
            if lifecycle.hasStopped {
                throw Failure(.notReady, "the node stopped before it was ready")
            }
            if let timeout, SystemClock.instant() - start >= timeout {
                throw Failure(
                    .timedOut, "the node is not ready after \(timeout.clamped): \(reason)")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    package var hasStopped: Bool { lifecycle.hasStopped }
    /// Whether the node has stopped and is not a member of a cluster.
    package var hasLeftCluster: Bool { lifecycle.hasLeft }

    /// Queues `work`, which runs exactly once on the node's thread, at the latest during shutdown.
    func post(_ work: @escaping @Sendable (Server) -> Void) throws(Failure) {
        guard !hostRequests.post(work) else { return }
        if hostRequests.hasClosed { throw .nodeStopped }
        throw Failure(.overloaded, "\(hostRequests.capacity) calls are waiting for the node")
    }

    /// Runs `work` on the node's thread, and waits until it has passed on its result.
    func perform<Value: Sendable>(
        _ work: @escaping @Sendable (Server, CheckedContinuation<Value, any Error>) -> Void
    ) async throws -> Value {
        guard lifecycle.hasStarted else {
            throw Failure(.notRunning, "the node is not running; call run() or use withServer")
        }
        return try await withCheckedThrowingContinuation { result in
            do { try post { work($0, result) } } catch { result.resume(throwing: error) }
        }
    }

    /// Returns a value that is computed from the node on its thread.
    package func inspect<Value: Sendable>(
        _ body: @escaping @Sendable (borrowing Node) -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        return try await perform { $1.resume(returning: body($0.node)) }
    }

    func serveHostRequests() {
        var requests: [@Sendable (Server) -> Void] = []
        hostRequests.drain(into: &requests)
        for work in requests { work(self) }
    }
}

extension Failure {
    static let nodeStopped = Failure(.notRunning, "the node has stopped")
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
    let server = try Server(configuration)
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
