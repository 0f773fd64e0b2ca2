public import Grepvine
public import GrepvineDistCore
import GrepvineEngine
public import GrepvineServer
import GrepvineTransport

/// A cluster of real nodes inside the test's process, on free loopback ports.
///
/// `withTestCluster` creates one. Nodes are numbered from 0 and named `node-0`, `node-1` and so on.
/// Any task may use the clients and read the properties; change the nodes from one task at a time.
public final class GrepvineTestCluster: Sendable {
    /// A running client that reaches all nodes over loopback, as an application's client would.
    public let client: GrepvineClient
    let nodes: TestNodes

    init(_ nodes: TestNodes) throws {
        self.nodes = nodes
        client = try nodes.makeClient { _ in }
    }

    /// The RPC address of each node, by number, for use as seeds.
    public var addresses: [GrepvineAddress] { servers.map(\.address) }

    /// The latest server of each node, by number, whether or not it is running. A server has the
    /// node's Redis and HTTP ports, metrics and events, and makes in-process clients.
    public var servers: [GrepvineServer] { nodes.all.map(\.server) }

    /// Starts another client like `client`. It is shut down together with the cluster.
    ///
    /// - Parameter configure: Changes the client's settings before it starts.
    /// - Returns: A running client.
    /// - Throws: `bad-configuration` if a setting is invalid.
    public func makeClient(
        _ configure: (inout GrepvineClientConfiguration) throws -> Void = { _ in }
    ) throws -> GrepvineClient {
        try nodes.makeClient(configure)
    }

    /// Stops nodes gracefully, like SIGTERM, and waits for their end. They remain members.
    ///
    /// - Parameter numbers: The nodes to stop. Those that are not running are skipped.
    /// - Throws: `badRequest` for an unknown number, or the fatal error that stopped a node.
    public func stop(_ numbers: Int...) async throws {
        try await nodes.end(numbers) { $0.stop() }
    }

    /// Stops nodes at once, like SIGKILL: requests in flight get no reply, and the other nodes have
    /// to detect the failure. Waits until the nodes have stopped. They remain members.
    ///
    /// - Parameter numbers: The nodes to kill. Those that are not running are skipped.
    /// - Throws: `badRequest` for an unknown number, or the fatal error that stopped a node.
    public func kill(_ numbers: Int...) async throws {
        try await nodes.end(numbers) { $0.kill() }
    }

    /// Starts nodes again, after stopping those that are running, and waits until the cluster is
    /// stable. A node keeps its ports unless they have been taken meanwhile. Without `persistent`
    /// it starts empty and copies its data from the other owners.
    ///
    /// - Parameter numbers: The nodes to start. Name enough of them for a majority to be running.
    /// - Throws: `badRequest` for an unknown number, or any error of `waitUntilStable(timeout:)`.
    public func restart(_ numbers: Int...) async throws {
        try await nodes.end(numbers) { $0.stop() }
        for number in Set(numbers).sorted() { try nodes.restart(number) }
        try await waitUntilStable()
    }

    /// Starts a new node, and waits until it has joined and received its partitions.
    ///
    /// - Returns: The node's number.
    /// - Throws: The node's error if it cannot start, or any error of `waitUntilStable(timeout:)`.
    @discardableResult
    public func addNode() async throws -> Int {
        let number = try nodes.add(expecting: nil)
        try await waitUntilStable()
        return number
    }

    /// Moves a node's partitions to the others, removes the node, and waits until it has stopped.
    ///
    /// - Parameter number: The node to remove.
    /// - Throws: `badRequest` for an unknown number, or any error of `GrepvineServer.leave` or
    ///   `waitUntilStable(timeout:)`.
    public func removeNode(_ number: Int) async throws {
        try await nodes.node(number).server.leave()
        try await nodes.end([number]) { $0.stop() }
        try await waitUntilStable()
    }

    /// Waits until the running nodes are ready, reach each other and have the same topology, and no
    /// partition is moving.
    ///
    /// - Parameter timeout: The time limit.
    /// - Throws: `timedOut` with the condition that was not met, the fatal error that stopped a
    ///   node, or `CancellationError` if the task is cancelled.
    public func waitUntilStable(timeout: Duration = .seconds(60)) async throws {
        defer { keepCallerIsolation() }
        let start = SystemClock.instant()
        while let obstacle = try await obstacle() {
            guard SystemClock.instant() - start < timeout else {
                throw GrepvineError.notApplied(
                    .timedOut, "the cluster is not stable after \(timeout.clamped): \(obstacle)")
            }
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Returns a reason why the cluster is not stable, or nil if it is.
    private func obstacle() async throws -> String? {
        let running = try await nodes.running()
        let names = running.map(\.configuration.node.name)
        var epochs: Set<UInt64?> = []
        for (server, name) in zip(running, names) {
            if let reason = server.notReadyReason { return "\(name): \(reason)" }
            let (epoch, obstacle): (UInt64?, String?)
            do {
                (epoch, obstacle) = try await server.inspect {
                    ($0.topology?.epoch, obstacleToServing(of: $0, with: names))
                }
            } catch let failure as GrepvineError {
                return "\(name): \(failure.message)"
            }
            if let obstacle { return "\(name): \(obstacle)" }
            epochs.insert(epoch)
        }
        return epochs.count > 1 ? "the nodes have different topologies" : nil
    }
}

private func obstacleToServing(of node: Node, with names: [String]) -> String? {
    if let reason = node.notReadyReason { return reason }
    guard let topology = node.topology, topology.plan == nil else { return "partitions are moving" }
    let serving = node.members().filter {
        node.isReachable($0.id) && topology.member($0.id) != nil && $0.liveness == .alive
            && $0.recoveringPartitions == 0
    }
    return names.first { !serving.map(\.name).contains($0) }.map { "\($0) is not serving yet" }
}

/// Starts a cluster in this process, waits until it is stable, runs `body`, and then stops all
/// nodes and clients.
///
///     try await withTestCluster(nodes: 3) { cluster in
///         try await cluster.client.strings.set("greeting", "hello")
///         try await cluster.kill(0)
///         #expect(try await cluster.client.strings.get("greeting") == "hello")
///     }
///
/// - Parameters:
///   - nodes: The number of nodes, from 1 to 64.
///   - persistent: Whether each node has a temporary data directory, which is removed at the end.
///   - configure: Changes the settings of each node, which already has its name. By default a node
///     has no Redis or HTTP port, logs nothing and detects a failure in about a second. Set a port
///     to 0 for a free one. The cluster sets `seeds` and `expectedNodes` afterwards.
///   - body: The test.
/// - Returns: The result of `body`.
/// - Throws: The error of `body`, the error of a node that cannot start or has stopped because of a
///   fatal error, or any error of `GrepvineTestCluster.waitUntilStable(timeout:)`.
@discardableResult
public func withTestCluster<Value>(
    nodes: Int = 3, persistent: Bool = false,
    configure: @escaping @Sendable (inout GrepvineServerConfiguration) -> Void = { _ in },
    body: (GrepvineTestCluster) async throws -> Value
) async throws -> Value {
    guard (1...64).contains(nodes) else {
        throw GrepvineError.notApplied(
            .badConfiguration, "nodes is \(nodes), it must be between 1 and 64")
    }
    let members = try TestNodes(isPersistent: persistent, configure: configure)
    let value: Value
    do {
        for _ in 0..<nodes { _ = try members.add(expecting: nodes) }
        let cluster = try GrepvineTestCluster(members)
        try await cluster.waitUntilStable()
        value = try await body(cluster)
    } catch {
        try? await members.shutDown()
        throw error
    }
    try await members.shutDown()
    return value
}
