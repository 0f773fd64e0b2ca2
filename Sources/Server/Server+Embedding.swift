public import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// A node as a part of a program.
extension Server {
    /// Runs the node until the task is cancelled or `stop()` is called, and then until it has said
    /// goodbye: requests under way end, and the other nodes hear that it leaves. Call it once.
    ///
    /// It works on a thread of its own and keeps none of the concurrency pool's.
    ///
    /// - Throws: the reason when the node ended by itself.
    public func run() async throws(GrepvineFailure) {
        guard lifecycle.begin() else {
            throw Failure(.badRequest, "the node runs or ran before; make a new one")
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
        guard isStarted else { throw Failure(.unavailable, "no room for the node's thread") }
        if let failure { throw Failure(.unavailable, failure) }
    }

    /// Whether the node belongs to a cluster and holds what it owns: before that it answers no
    /// reads at QUORUM. From any thread.
    public var isReady: Bool { lifecycle.isReady }

    /// Returns as soon as the node is ready.
    ///
    /// - Throws: `cancelled` when the task is cancelled before, `notReady` when the node ends.
    public func whenReady() async throws(GrepvineFailure) {
        while !isReady {
            if lifecycle.isOver { throw Failure(.notReady, "the node ended before it was ready") }
            do {
                try await Task.sleep(for: .milliseconds(10))
            } catch {
                throw Failure(.cancelled, "the task was cancelled before the node was ready")
            }
        }
    }
}

/// Runs a node for as long as `body` runs. It is ready when `body` begins.
///
///     try await withServer(configuration) { server in
///         try await withClient(GrepvineClientConfiguration(seeds: [server.address])) {
///             …
///         }
///     }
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
        // Why it ended says more than that it did.
        try await running.value
        throw error
    }
}

extension ServerConfiguration {
    /// With the name and the host's label that the command line gives a node without any.
    var named: Self {
        var named = self
        if node.name.isEmpty {
            // On a port that the system will choose there may be several.
            let port = port == 0 ? NodeID.random().short : "\(port)"
            named.node.name = HostName.withPort(port, of: HostName.own)
            named.isNamedByHost = self.port != 0
        }
        if node.host.isEmpty { named.node.host = HostName.own }
        return named
    }
}

/// How far a node is, for other threads to see.
final class Lifecycle: Sendable {
    private let hasBegun = Atomic(false)
    private let ready = Atomic(false)
    private let over = Atomic(false)

    /// True for the first caller only.
    func begin() -> Bool {
        !hasBegun.exchange(true, ordering: .acquiringAndReleasing)
    }

    var isReady: Bool { ready.load(ordering: .acquiring) }
    var isOver: Bool { over.load(ordering: .acquiring) }

    func note(isReady: Bool) { ready.store(isReady, ordering: .releasing) }

    func end() {
        ready.store(false, ordering: .releasing)
        over.store(true, ordering: .releasing)
    }
}
