import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// Implements `serve --cores N`, which runs N nodes in one process with one thread each. The nodes
/// share a host label, so replicas of a key go to different machines where possible.
enum PerCoreNodes {
    static func configurations(_ base: GrepvineServerConfiguration, count: Int) throws(CommandError)
        -> [GrepvineServerConfiguration]
    {
        guard count > 1 else { return [base] }
        try check(base, count)
        return (0..<count).map { configuration(of: $0, in: base, count: count) }
    }

    private static func check(_ base: GrepvineServerConfiguration, _ count: Int)
        throws(CommandError)
    {
        try require(
            base.respPort == nil || base.node.respMode == .cluster,
            "--cores \(count) requires --resp-mode cluster, which redirects Redis"
                + " clients to the core that owns each key, or --resp-port 0")
        try base.checkPorts(count: count, flag: "--cores")
        let limits: [(flag: String, bytes: Int?, minimum: Int)] = [
            ("--max-memory", base.node.limits.maxMemory, minMemoryPerCore),
            ("--client-memory", base.node.limits.maxClientMemory, minClientMemoryPerCore),
        ]
        for (flag, bytes, minimum) in limits where (bytes ?? .max) / count < minimum {
            throw CommandError(
                "\(flag) must be at least \(ByteSizeFormat.text(minimum * count))"
                    + " for \(count) cores (\(ByteSizeFormat.text(minimum)) per core)")
        }
    }

    private static let minMemoryPerCore = GrepvineServerConfiguration.memoryRange.lowerBound
    private static let minClientMemoryPerCore = GrepvineServerConfiguration.clientMemoryRange
        .lowerBound

    /// Derives the configuration of one core's node from that of the process. Cores are numbered
    /// from 0.
    static func configuration(
        of core: Int, in base: GrepvineServerConfiguration, count: Int
    ) -> GrepvineServerConfiguration {
        let name =
            base.node.isNamedByHost
            ? HostName.withPort("\(base.port + UInt16(core))", of: HostName.current)
            : HostName.withPort("\(core + 1)", of: base.node.name)
        var perCore = base.sibling(core, named: name, origin: "cores")
        perCore.node.clientPort = base.node.clientPort.map { $0 &+ UInt16(core) }
        perCore.node.clientRESPPort = base.node.clientRESPPort.map { $0 &+ UInt16(core) }
        perCore.node.replaces = base.node.replaces.map { "\($0)-\(core + 1)" }
        perCore.dataDirectory = base.dataDirectory.map {
            PerCoreDataDirectory.path(of: core, in: $0)
        }
        // `--expect` counts machines, so it is multiplied by the number of nodes per machine.
        let machines = base.node.seeds.isEmpty ? 1 : base.node.expectedNodes
        perCore.node.expectedNodes = machines.map { $0 * count }
        perCore.node.process = base.node.name
        let host = base.advertisedHost ?? base.listenHost
        let siblings = (0..<count).map { GrepvineAddress(host: host, port: base.port + UInt16($0)) }
        perCore.node.addSeeds(siblings)
        perCore.node.limits.maxMemory = base.node.limits.maxMemory.map { $0 / count }
        perCore.node.limits.maxTotalMemory = base.node.limits.maxTotalMemory.map { $0 / count }
        perCore.node.limits.maxClientMemory = max(
            base.node.limits.clientMemory / count, minClientMemoryPerCore)
        perCore.maxConnections = (base.maxConnections + count - 1) / count
        return perCore
    }

    /// Runs all servers until shutdown is requested or one of them exits, which stops the others.
    static func run(_ servers: [GrepvineServer]) throws(CommandError) {
        GrepvineServer.shutDownTogether(servers)
        let stopAll: @Sendable () -> Void = { for server in servers { server.stop() } }
        let others = try start(servers.dropFirst(), completion: stopAll)
        servers[0].loop()
        stopAll()
        for thread in others { thread.join() }
        try throwFirstFailure(of: servers)
    }

    /// Gives each server a thread, which calls `completion` when the server has stopped. If one
    /// cannot be created, stops the servers that have started.
    static func start(
        _ servers: ArraySlice<GrepvineServer>, completion: @escaping @Sendable () -> Void
    ) throws(CommandError) -> [WorkerThread] {
        var threads: [WorkerThread] = []
        do throws(ThreadShortage) {
            for server in servers { threads.append(try server.start(completion: completion)) }
            return threads
        } catch {
            for server in servers { server.stop() }
            for thread in threads { thread.join() }
            throw CommandError(error.description, .temporaryFailure)
        }
    }

    /// Throws if one of the servers, which have all stopped, has failed or could not leave.
    static func throwFirstFailure(of servers: [GrepvineServer]) throws(CommandError) {
        for server in servers {
            guard let failure = server.failure else { continue }
            throw CommandError(failure, server.isFailureTemporary ? .temporaryFailure : .failure)
        }
        guard let reason = servers.compactMap(\.leaveFailure).first else { return }
        throw CommandError("the handover failed: \(reason)", .partial)
    }
}

extension GrepvineServerConfiguration {
    /// Throws unless each listener has room for `count` consecutive ports, which `flag` asks for.
    func checkPorts(count: Int, flag: String) throws(CommandError) {
        let ports = [("--port", port), ("--resp-port", respPort), ("--http-port", httpPort)]
            .compactMap { name, port in port.map { (name: name, first: Int($0)) } }
        for (name, first) in ports {
            let need = "\(flag) \(count) needs \(count) consecutive ports from \(name) \(first)"
            try require(first + count - 1 <= Int(UInt16.max), "\(need), which exceeds port 65535")
            for other in ports where other.name != name && (0..<count).contains(other.first - first)
            {
                throw CommandError("\(need), which overlaps \(other.name) \(other.first)")
            }
        }
    }

    /// Returns the configuration of the process's node at `index`, with its own name and ports.
    /// `config show --server` reports `origin` as their source.
    func sibling(_ index: Int, named name: String, origin: String) -> GrepvineServerConfiguration {
        var sibling = self
        sibling.port += UInt16(index)
        sibling.respPort = respPort.map { $0 + UInt16(index) }
        sibling.httpPort = httpPort.map { $0 + UInt16(index) }
        sibling.node.name = name
        let derived = [
            "port": "\(sibling.port)", "resp.port": "\(sibling.respPort ?? 0)",
            "http.port": "\(sibling.httpPort ?? 0)", "name": name,
        ]
        sibling.node.settings = node.settings.map { setting in
            guard let value = derived[setting.name], value != setting.value else { return setting }
            return SettingReport(name: setting.name, value: value, origin: origin)
        }
        return sibling
    }
}
