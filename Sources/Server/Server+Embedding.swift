public import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// API for embedding a node in an application.
extension Server {
    /// Runs the node until the task is cancelled or `stop()` is called, then shuts down gracefully:
    /// requests in flight get up to 2 seconds to finish, and peers are notified that the node is
    /// leaving. Call this method only once.
    ///
    /// The node runs on its own thread and does not block the Swift concurrency thread pool.
    ///
    /// - Throws: `badRequest` if the server has already been run, or `unavailable` if its thread
    ///   cannot be created or the node stops because of a fatal error.
    public func run() async throws(GrepvineFailure) {
        guard lifecycle.begin() else {
            throw Failure(.badRequest, "the server has already been run; create a new one")
        }
        let isStarted = await withTaskCancellationHandler {
            await withCheckedContinuation { waiter in
                let isStarted = WorkerThread.detach(configuration.node.name) {
                    self.loop()
                    waiter.resume(returning: true)
                }
                if !isStarted { waiter.resume(returning: false) }
            }
        } onCancel: {
            stop()
        }
        guard isStarted else { throw Failure(.unavailable, "cannot create the node's thread") }
        if let failure { throw Failure(.unavailable, failure) }
    }

    /// Whether the node has joined a cluster, has recovered its partitions and can serve QUORUM
    /// reads. Safe to read from any thread.
    public var isReady: Bool { lifecycle.isReady }

    /// Waits until `isReady` is true.
    ///
    /// - Throws: `cancelled` if the task is cancelled first, or `notReady` if the node stops first.
    public func whenReady() async throws(GrepvineFailure) {
        while !isReady {
            if lifecycle.hasStopped {
                throw Failure(.notReady, "the node stopped before it was ready")
            }
            do {
                try await Task.sleep(for: .milliseconds(10))
            } catch {
                throw Failure(.cancelled, "the task was cancelled before the node was ready")
            }
        }
    }
}

/// Starts a node, waits until it is ready, runs `body`, and then stops the node.
///
///     try await withServer(configuration) { server in
///         try await withClient(GrepvineClientConfiguration(seeds: [server.address])) {
///             …
///         }
///     }
///
/// - Returns: The result of `body`.
/// - Throws: The node's error if it cannot start or stops because of a fatal error; otherwise any
///   error thrown by `body`.
@discardableResult
public func withServer<Value>(
    _ configuration: GrepvineServerConfiguration, _ body: (GrepvineServer) async throws -> Value
) async throws -> Value {
    let server = try Server(configuration)
    let running = Task { try await server.run() }
    do {
        try await server.whenReady()
        let value = try await body(server)
        server.stop()
        try await running.value
        return value
    } catch {
        server.stop()
        // If the node itself failed, throw the node's error, which is more informative than the one
        // caught here.
        try await running.value
        throw error
    }
}

extension ServerConfiguration {
    /// A copy of this configuration in which an empty node name or host label is replaced by the
    /// default that the command line uses.
    var named: Self {
        var named = self
        if node.name.isEmpty {
            // With port 0, several nodes on one host would get the same name, so use a random
            // suffix.
            let port = port == 0 ? NodeID.random().short : "\(port)"
            named.node.name = HostName.withPort(port, of: HostName.current)
            named.isNamedByHost = self.port != 0
        }
        if node.host.isEmpty { named.node.host = HostName.current }
        return named
    }
}

/// A server's started, ready and stopped flags, readable from any thread.
final class ServerLifecycle: Sendable {
    private let hasStarted = Atomic(false)
    private let ready = Atomic(false)
    private let stopped = Atomic(false)

    /// Marks the server as started. Returns true only for the first call.
    func begin() -> Bool {
        !hasStarted.exchange(true, ordering: .acquiringAndReleasing)
    }

    var isReady: Bool { ready.load(ordering: .acquiring) }
    var hasStopped: Bool { stopped.load(ordering: .acquiring) }

    func update(isReady: Bool) { ready.store(isReady, ordering: .releasing) }

    func end() {
        ready.store(false, ordering: .releasing)
        stopped.store(true, ordering: .releasing)
    }
}
