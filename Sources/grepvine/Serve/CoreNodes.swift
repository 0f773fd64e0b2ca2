import GrepvineDistCore
import GrepvineEngine
import GrepvineServer
import GrepvineTransport

/// Implements `serve --cores N`, which runs N nodes in one process with one thread each. The nodes
/// share a host label, so replicas of a key go to different machines where possible.
enum CoreNodes {
    static func servers(
        _ whole: ServerConfiguration, count: Int, _ values: Values
    ) throws -> [Server] {
        if let directory = whole.dataDirectory {
            try DataDirectory.check(directory, cores: count)
            if count > 1 { try DataDirectory.make(directory) }
        }
        guard count > 1 else {
            return [try Server(whole, log: LogWriter(values, name: whole.node.name))]
        }
        try check(whole, count)
        let servers = try (0..<count).map { core in
            let own = configuration(of: core, in: whole, count: count)
            return try Server(own, log: LogWriter(values, name: own.node.name))
        }
        if let directory = whole.dataDirectory {
            try DataDirectory.note(directory, cores: count)
        }
        return servers
    }

    private static func check(_ whole: ServerConfiguration, _ count: Int) throws(Stop) {
        guard whole.respPort == nil || whole.node.respMode == .cluster else {
            throw Stop(
                "--cores \(count) requires --resp-mode cluster, which redirects Redis"
                    + " clients to the core that owns each key, or --resp-port 0")
        }
        let ports = [
            ("--port", whole.port), ("--resp-port", whole.respPort),
            ("--http-port", whole.httpPort),
        ].compactMap { flag, port in port.map { (flag: flag, first: Int($0)) } }
        for port in ports {
            guard port.first + count - 1 <= Int(UInt16.max) else {
                throw Stop(
                    "--cores \(count) needs \(count) consecutive ports from \(port.flag)"
                        + " \(port.first), which exceeds port 65535")
            }
            let taken = ports.first {
                $0.flag != port.flag && (port.first..<port.first + count).contains($0.first)
            }
            guard let taken else { continue }
            throw Stop(
                "--cores \(count) needs \(count) consecutive ports from \(port.flag)"
                    + " \(port.first), which overlaps \(taken.flag) \(taken.first)")
        }
        guard (whole.node.limits.memory ?? .max) / count >= smallestMemory else {
            throw Stop(
                "--max-memory must be at least \(ByteText.text(smallestMemory * count))"
                    + " for \(count) cores (\(ByteText.text(smallestMemory)) per core)")
        }
    }

    private static let smallestMemory = 16 << 20

    /// Derives the configuration of one core's node from that of the process. Cores are numbered
    /// from 0.
    static func configuration(
        of core: Int, in whole: ServerConfiguration, count: Int
    ) -> ServerConfiguration {
        var own = whole
        own.port += UInt16(core)
        own.respPort = whole.respPort.map { $0 + UInt16(core) }
        own.httpPort = whole.httpPort.map { $0 + UInt16(core) }
        own.node.name =
            whole.isNamedByHost
            ? HostName.withPort("\(own.port)", of: HostName.own)
            : HostName.withPort("\(core + 1)", of: whole.node.name)
        own.node.replaces = whole.node.replaces.map { "\($0)-\(core + 1)" }
        own.dataDirectory = whole.dataDirectory.map { DataDirectory.path(of: core, in: $0) }
        // `--expect` counts machines, so it is multiplied by the number of nodes per machine.
        let machines = whole.node.seeds.isEmpty ? 1 : whole.node.expected
        own.node.expected = machines.map { $0 * count }
        if let machines { own.node.replicas = min(whole.node.replicas, machines) }
        let host = whole.advertisedHost ?? whole.listenHost
        let siblings = (0..<count).map { Address(host: host, port: whole.port + UInt16($0)) }
        own.node.seeds += siblings.filter { !whole.node.seeds.contains($0) }
        own.node.limits.memory = whole.node.limits.memory.map { $0 / count }
        own.maximumConnections = (whole.maximumConnections + count - 1) / count
        own.node.note(
            [
                "port": "\(own.port)", "resp.port": "\(own.respPort ?? 0)",
                "http.port": "\(own.httpPort ?? 0)", "name": own.node.name,
                "replicas": "\(own.node.replicas)",
            ], from: "cores")
        return own
    }

    /// Runs all servers until shutdown is requested or one of them exits, which stops the others.
    static func run(_ servers: [Server]) throws(Stop) {
        let others = servers.dropFirst().map { server in
            WorkerThread(server.configuration.node.name) {
                server.loop()
                for other in servers { other.stop() }
            }
        }
        servers[0].loop()
        for other in servers { other.stop() }
        for thread in others { thread.join() }
        if let failure = servers.lazy.compactMap(\.failure).first { throw Stop(failure) }
    }
}

extension NodeConfiguration {
    /// Updates the values and sources that `config show --server` reports for derived settings.
    mutating func note(_ own: [String: String], from origin: String) {
        for place in settings.indices {
            guard let value = own[settings[place].name], value != settings[place].value else {
                continue
            }
            settings[place].value = value
            settings[place].origin = origin
        }
    }
}
