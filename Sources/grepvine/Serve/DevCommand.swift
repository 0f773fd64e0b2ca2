import Glibc
import Grepvine
import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

extension Command {
    static let dev = Command(
        "dev", summary: "Run a local multi-node cluster for development.",
        details: [
            "Runs several nodes in one process on loopback sockets, with data in memory"
                + " only. Nodes use consecutive ports starting at --port, --resp-port and"
                + " --http-port. The default log level is warning.",
            "With --secure, the nodes require TLS and authentication. Their certificates are in a"
                + " temporary directory, which is deleted when the cluster stops.",
        ]
    ) { invocation in
        let certificates = try DevCluster.certificates(
            invocation.values, in: invocation.console.variables["TMPDIR"]?.text)
        defer { certificates?.remove() }
        let exporter = try SpanExporter.configured(
            invocation.values, invocation.console, name: "dev")
        let servers = try DevCluster.servers(
            invocation.values, certificates: certificates, spanSink: exporter)
        try exporter?.start()
        defer { exporter?.stop() }
        let shutdown = Interruption()
        ShutdownSignals.install {
            shutdown.set()
            for server in servers { server.stop() }
        }
        GrepvineServer.shutDownTogether(servers)
        let threads = try PerCoreNodes.start(servers[...]) {}
        if await DevCluster.waitUntilReady(servers, before: shutdown) {
            invocation.console.output.write(DevCluster.banner(servers))
            _ = invocation.console.output.flush()
        } else if !shutdown.test() {
            invocation.console.warn(
                "warning: the cluster is not healthy yet; see `grepvine status`")
        }
        for thread in threads { thread.join() }
        try PerCoreNodes.throwFirstFailure(of: servers)
        return .success
    }
}

/// Configures the in-process cluster of `grepvine dev` and waits for it to form.
enum DevCluster {

    /// Waits until all nodes are healthy. Returns false after 30 seconds or if shutdown is
    /// requested.
    static func waitUntilReady(_ servers: [GrepvineServer], before shutdown: Interruption) async
        -> Bool
    {
        let seeds = servers.map(\.address)
        let clock = ContinuousClock()
        let deadline = clock.now + .seconds(30)
        var configuration = GrepvineClientConfiguration(seeds: seeds)
        configuration.tls = certificatePath(of: servers[0]).map(GrepvineTLSConfiguration.client)
        let isFormed = try? await withGrepvineClient(configuration) { client in
            while clock.now < deadline, !shutdown.test() {
                var ready = 0
                for seed in seeds {
                    let health = try? await client.health(of: seed, timeout: .seconds(1))
                    if let health, health.problem == nil { ready += 1 }
                }
                if ready == seeds.count { return true }
                try await Task.sleep(for: .milliseconds(50))
            }
            return false
        }
        return isFormed ?? false
    }

    /// Creates the certificates for `--secure` in a new directory; nil without that flag.
    static func certificates(_ values: ResolvedSettings, in parent: String? = nil) throws
        -> CertificateDirectory?
    {
        guard values[.secure] else { return nil }
        var template = Array("\(parent ?? "/tmp")/grepvine-XXXXXX".utf8CString)
        let path = template.withUnsafeMutableBufferPointer {
            mkdtemp($0.baseAddress!).map { String(cString: $0) }
        }
        guard let path else {
            throw CommandError("cannot create a directory for the certificates: \(systemError)")
        }
        let directory = CertificateDirectory(path)
        try directory.create(hosts: [values[.listen]])
        return directory
    }

    private static func certificatePath(of server: GrepvineServer) -> String? {
        server.configuration.tls.map { String($0.caFile.dropLast("/ca.pem".count)) }
    }

    static func servers(
        _ values: ResolvedSettings, certificates: CertificateDirectory? = nil,
        spanSink: SpanExporter? = nil
    )
        throws -> [GrepvineServer]
    {
        let count = values[.nodeCount]
        var first = GrepvineServerConfiguration(common: values)
        first.spanSink = spanSink
        if let certificates {
            first.tls = .node(directory: certificates.path)
            first.gossipKeys = [.random()]
        }
        try first.checkPorts(count: count, flag: "--nodes")
        let seeds = (0..<count).map {
            GrepvineAddress(host: first.listenHost, port: first.port + UInt16($0))
        }
        first.node.seeds = count == 1 ? [] : seeds
        first.node.expectedNodes = count == 1 ? nil : count
        return try (0..<count).map { index in
            let configuration = first.sibling(index, named: "n\(index + 1)", origin: "dev")
            return try GrepvineServer(
                configuration,
                log: LogWriter(
                    values, name: configuration.node.name,
                    minLevel: values.origin(of: .logLevel) == .defaultValue ? .warning : nil))
        }
    }

    /// Returns the startup message: each node's bound ports and some commands to try.
    static func banner(_ servers: [GrepvineServer]) -> String {
        let first = servers[0]
        let directory = certificatePath(of: first)
        let redis = directory == nil ? "redis-cli -p" : "redis port"
        let lines = servers.map { server in
            "  \(server.configuration.node.name)  \(server.address)"
                + (server.respPort == 0 ? "" : "  \(redis) \(server.respPort)")
                + (server.httpPort == 0 ? "" : "  http port \(server.httpPort)")
        }
        var server =
            first.address == GrepvineAddress(host: "127.0.0.1", port: 7946)
            ? "" : " --server \(first.address)"
        var more = "grepvine status\(server)"
        if let directory {
            server += " --tls-dir \(directory)"
            more = secureExamples(first, flags: server, directory).joined(separator: "\n  ")
        }
        let site = GrepvineAddress(host: first.address.host, port: first.httpPort)
        let scheme = directory == nil ? "http" : "https"
        let console = first.httpPort == 0 ? "" : "\nWeb console: \(scheme)://\(site)/ui/\n"
        return """
            \(servers.count.counted("node")):
            \(lines.joined(separator: "\n"))
            \(console)
            Try these in another terminal:
              grepvine set greeting hello\(server)
              grepvine load /usr/share/common-licenses\(server)
              grepvine grep -i 'free software'\(server)
              \(more)

            Press Ctrl-C to stop the cluster.

            """
    }

    /// Returns commands that create a token and use it with other clients.
    private static func secureExamples(_ server: GrepvineServer, flags: String, _ directory: String)
        -> [String]
    {
        let host = server.address.host
        let authority = "--cacert \(directory)/ca.pem"
        var lines = [
            "grepvine status\(flags)", "TOKEN=$(grepvine token create --role read\(flags))",
        ]
        if server.respPort != 0 {
            lines.append(
                "REDISCLI_AUTH=$TOKEN redis-cli --tls \(authority) -h \(host) -p \(server.respPort)"
                    + " get greeting")
        }
        if server.httpPort != 0 {
            let address = GrepvineAddress(host: host, port: server.httpPort)
            lines.append(
                "curl \(authority) -H \"Authorization: Bearer $TOKEN\""
                    + " 'https://\(address)/v1/grep?pattern=hello'"
            )
        }
        return lines
    }
}
