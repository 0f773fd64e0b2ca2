import Grepvine
import GrepvineDistCore
import GrepvineGossip
import GrepvineServer
import GrepvineTransport

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The nodes, clients and directory of a test cluster.
final class TestNodes: @unchecked Sendable {
    // Sendable: the mutable properties are accessed only under the lock.
    struct Instance {
        /// The settings before the ports were bound and the seeds were chosen.
        let configuration: GrepvineServerConfiguration
        let server: GrepvineServer
        /// The task that runs the server; nil once its outcome has been reported.
        var task: Task<Void, any Error>?
    }

    /// A name that no other cluster has, because a port can pass from one cluster to another.
    private let clusterName = "test-\(UUID().uuidString.prefix(8).lowercased())"
    private let directory: URL?
    private let configure: @Sendable (inout GrepvineServerConfiguration) -> Void
    private let lock = Lock()
    private var instances: [Instance] = []
    private var clients: [GrepvineClient] = []

    init(
        isPersistent: Bool,
        configure: @escaping @Sendable (inout GrepvineServerConfiguration) -> Void
    )
        throws
    {
        self.configure = configure
        let files = FileManager.default
        directory =
            isPersistent ? files.temporaryDirectory.appending(path: "grepvine-\(clusterName)") : nil
        if let directory {
            try files.createDirectory(at: directory, withIntermediateDirectories: false)
        }
    }

    var all: [Instance] { lock.withLock { instances } }

    func node(_ number: Int) throws -> Instance {
        let all = all
        guard all.indices.contains(number) else {
            throw GrepvineError.notApplied(
                .badRequest, "there is no node \(number); the nodes are 0 to \(all.count - 1)")
        }
        return all[number]
    }

    /// Returns the servers that have not stopped. Throws the fatal error of one that has.
    func running() async throws -> [GrepvineServer] {
        let all = all
        try await end(all.indices.filter { all[$0].server.hasStopped }) { _ in }
        return self.all.filter { $0.task != nil }.map(\.server)
    }

    /// Starts a new node and returns its number. Without `expected`, the node only joins.
    func add(expecting expected: Int?) throws -> Int {
        let number = all.count
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.node.name = "node-\(number)"
        configuration.node.cluster = clusterName
        configuration.node.gossip = .local
        configuration.node.gossip.gossipInterval = .milliseconds(10)
        configuration.dataDirectory = directory?.appending(path: "node-\(number)").path
        configuration.fsync = .off
        configuration.hooks.logger = GrepvineLogger(isEnabled: { _ in false }, log: { _ in })
        configure(&configuration)
        let server = try makeServer(configuration, expecting: expected)
        let instance = Instance(
            configuration: configuration, server: server, task: Task { try await server.run() })
        lock.withLock { instances.append(instance) }
        return number
    }

    /// Starts a node that has stopped, on its previous ports if possible.
    func restart(_ number: Int) throws {
        let old = try node(number)
        var same = old.configuration
        same.port = old.server.address.port
        same.respPort = same.respPort.map { _ in old.server.respPort }
        same.httpPort = same.httpPort.map { _ in old.server.httpPort }
        // Nodes without data form a new cluster if none of the old one is running.
        let expected = all.enumerated().count { $0 == number || !$1.server.hasLeftCluster }
        let server =
            try (try? makeServer(same, expecting: expected))
            ?? makeServer(old.configuration, expecting: expected)
        let instance = Instance(
            configuration: old.configuration, server: server, task: Task { try await server.run() })
        lock.withLock { instances[number] = instance }
    }

    private func makeServer(_ base: GrepvineServerConfiguration, expecting expected: Int?)
        throws -> GrepvineServer
    {
        var configuration = base
        let isAlone = expected == 1
        // A seed that does not answer would delay the formation of the cluster.
        let seeds = all.filter { $0.task != nil }.map(\.server.address)
        configuration.node.seeds = isAlone ? [] : seeds
        configuration.node.expectedNodes = isAlone ? nil : expected
        configuration.isOwnSeed = !isAlone
        return try GrepvineServer(configuration)
    }

    /// Applies `action` to the running nodes among `numbers`, and waits until they have stopped.
    func end(_ numbers: [Int], by action: (GrepvineServer) -> Void) async throws {
        defer { keepCallerIsolation() }
        let ending = try numbers.map(node)
        for instance in ending where instance.task != nil { action(instance.server) }
        var outcome = Result<Void, any Error>.success(())
        for (number, instance) in zip(numbers, ending) {
            guard let result = await instance.task?.result else { continue }
            lock.withLock { instances[number].task = nil }
            if case .success = outcome { outcome = result }
        }
        try outcome.get()
    }

    func makeClient(_ configure: (inout GrepvineClientConfiguration) throws -> Void) throws
        -> GrepvineClient
    {
        let servers = all.map(\.server)
        var settings = servers[0].clientConfiguration(seeds: servers.map(\.address))
        settings.name = "test"
        try configure(&settings)
        let client = try servers[0].startClient(settings)
        lock.withLock { clients.append(client) }
        return client
    }

    func shutDown() async throws {
        for client in lock.withLock({ clients }) { await client.shutdown() }
        defer { if let directory { try? FileManager.default.removeItem(at: directory) } }
        try await end(Array(all.indices)) { $0.kill() }
    }
}
