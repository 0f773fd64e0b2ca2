import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// Implements `serve --cores N`, which runs N nodes in one process with one thread each. The nodes
/// share a host label, so replicas of a key go to different machines where possible.
enum PerCoreNodes {
    /// Returns the configuration of each of `count` nodes.
    static func configurations(_ base: ServerConfiguration, count: Int) throws(CommandError)
        -> [ServerConfiguration]
    {
        guard count > 1 else { return [base] }
        try check(base, count)
        return (0..<count).map { configuration(of: $0, in: base, count: count) }
    }

    private static func check(_ base: ServerConfiguration, _ count: Int) throws(CommandError) {
        guard base.respPort == nil || base.node.respMode == .cluster else {
            throw CommandError(
                "--cores \(count) requires --resp-mode cluster, which redirects Redis"
                    + " clients to the core that owns each key, or --resp-port 0")
        }
        let ports = [
            ("--port", base.port), ("--resp-port", base.respPort),
            ("--http-port", base.httpPort),
        ].compactMap { flag, port in port.map { (flag: flag, first: Int($0)) } }
        for port in ports {
            guard port.first + count - 1 <= Int(UInt16.max) else {
                throw CommandError(
                    "--cores \(count) needs \(count) consecutive ports from \(port.flag)"
                        + " \(port.first), which exceeds port 65535")
            }
            let conflict = ports.first {
                $0.flag != port.flag && (port.first..<port.first + count).contains($0.first)
            }
            guard let conflict else { continue }
            throw CommandError(
                "--cores \(count) needs \(count) consecutive ports from \(port.flag)"
                    + " \(port.first), which overlaps \(conflict.flag) \(conflict.first)")
        }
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

    private static let minMemoryPerCore = ServerConfiguration.memoryRange.lowerBound
    private static let minClientMemoryPerCore = ServerConfiguration.clientMemoryRange.lowerBound

    /// Derives the configuration of one core's node from that of the process. Cores are numbered
    /// from 0.
    static func configuration(
        of core: Int, in base: ServerConfiguration, count: Int
    ) -> ServerConfiguration {
        var perCore = base
        perCore.port += UInt16(core)
        perCore.respPort = base.respPort.map { $0 + UInt16(core) }
        perCore.httpPort = base.httpPort.map { $0 + UInt16(core) }
        perCore.node.clientPort = base.node.clientPort.map { $0 &+ UInt16(core) }
        perCore.node.clientRESPPort = base.node.clientRESPPort.map { $0 &+ UInt16(core) }
        perCore.node.name =
            base.isNamedByHost
            ? HostName.withPort("\(perCore.port)", of: HostName.current)
            : HostName.withPort("\(core + 1)", of: base.node.name)
        perCore.node.replaces = base.node.replaces.map { "\($0)-\(core + 1)" }
        perCore.dataDirectory = base.dataDirectory.map {
            PerCoreDataDirectory.path(of: core, in: $0)
        }
        // `--expect` counts machines, so it is multiplied by the number of nodes per machine.
        let machines = base.node.seeds.isEmpty ? 1 : base.node.expectedNodes
        perCore.node.expectedNodes = machines.map { $0 * count }
        perCore.node.process = base.node.name
        let host = base.advertisedHost ?? base.listenHost
        let siblings = (0..<count).map { Address(host: host, port: base.port + UInt16($0)) }
        perCore.node.seeds += siblings.filter { !base.node.seeds.contains($0) }
        perCore.node.limits.maxMemory = base.node.limits.maxMemory.map { $0 / count }
        perCore.node.limits.maxClientMemory = max(
            base.node.limits.clientMemory / count, minClientMemoryPerCore)
        perCore.maxConnections = (base.maxConnections + count - 1) / count
        perCore.node.overrideReportedSettings(
            [
                "port": "\(perCore.port)", "resp.port": "\(perCore.respPort ?? 0)",
                "http.port": "\(perCore.httpPort ?? 0)", "name": perCore.node.name,

            ], from: "cores")
        return perCore
    }

    /// Runs all servers until shutdown is requested or one of them exits, which stops the others.
    static func run(_ servers: [Server]) throws(CommandError) {
        let others = servers.dropFirst().map { server in
            WorkerThread(server.configuration.node.name) {
                server.loop()
                for other in servers { other.stop() }
            }
        }
        servers[0].loop()
        for other in servers { other.stop() }
        for thread in others { thread.join() }
        try throwFirstFailure(of: servers)
    }

    /// Throws if one of the servers, which have all stopped, did so because of a failure.
    static func throwFirstFailure(of servers: [Server]) throws(CommandError) {
        for server in servers {
            guard let failure = server.failure else { continue }
            throw CommandError(failure, server.isFailureTemporary ? .temporaryFailure : .failure)
        }
    }
}

extension NodeConfiguration {
    /// Updates the values and sources that `config show --server` reports for derived settings.
    mutating func overrideReportedSettings(_ overrides: [String: String], from origin: String) {
        for index in settings.indices {
            guard let value = overrides[settings[index].name], value != settings[index].value else {
                continue
            }
            settings[index].value = value
            settings[index].origin = origin
        }
    }
}
