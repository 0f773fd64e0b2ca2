import Glibc
import GrepvineDistCore
import GrepvineDocuments
import GrepvineHTTP
import GrepvineJSON
import GrepvineServer
import GrepvineTools
import GrepvineTransport

extension Command {
    static let ready = Command(
        "ready", summary: "Check whether the node on this machine can serve requests.",
        details: [
            "Takes the flags, environment and --config file of `serve`, and asks /readyz of the"
                + " node that they describe, on every core. It needs no credentials. Unlike"
                + " `status`, it succeeds while a minority of the other members is down.",
            "GREPVINE_SERVER does not select the node, because it has no HTTP port. If it names"
                + " only other nodes, `ready` says so, and fails unless a setting describes the"
                + " node.",
            "The exit code is 0 if the node is ready, 1 if it is not, and 4 if it does not reply.",
        ]
    ) { invocation in
        let nodes = try PerCoreNodes.configurations(
            GrepvineServerConfiguration(invocation.values), count: invocation.values[.cores])
        try invocation.checkServerVariable(against: nodes)
        let probes = try nodes.map(ReadinessProbe.init)
        let deadline = SystemClock.instant() + invocation.values[.readyWait]
        while true {
            do throws(CommandError) {
                for probe in probes { try probe.check() }
                invocation.console.output.write("ready\n")
                return .success
            } catch {
                guard SystemClock.instant() < deadline else { throw error }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}

extension Invocation {
    /// Warns or throws if GREPVINE_SERVER names none of the nodes that `ready` would ask.
    func checkServerVariable(against nodes: [GrepvineServerConfiguration])
        throws(CommandError)
    {
        guard let list = console.variables["GREPVINE_SERVER"], !list.isEmpty else { return }
        let servers = "\(list)".split(separator: ",").compactMap {
            AddressFormat.parse($0.trimmed, port: SettingKind.node.defaultPort)
        }
        let node = nodes[0]
        let hosts = [node.localHost, node.listenHost, node.advertisedHost, "localhost"]
        let machine = console.hostName.prefix { $0 != "." }
        let isNamed = servers.contains { server in
            nodes.contains { $0.port == server.port }
                && (hosts.contains(server.host) || server.host.prefix { $0 != "." } == machine)
        }
        let origins = [Setting.listen, .port, .httpPort, .config].compactMap(values.origin)
        // A flag overrides the environment, as in every command.
        let hasFlag = origins.contains { if case .flag = $0 { true } else { false } }
        guard !isNamed, !hasFlag else { return }
        let local = GrepvineAddress(host: node.localHost, port: node.port)
        let message = "`ready` asks the node at \(local), which is not in GREPVINE_SERVER (\(list))"
        try require(
            origins.contains { $0 != .defaultValue },
            "\(message); select a node with --listen and --http-port, or with --config,"
                + " or run `grepvine status`")
        console.warn(message)
    }
}

extension GrepvineServerConfiguration {
    /// The host at which this machine reaches the node.
    fileprivate var localHost: String {
        ["0.0.0.0": "127.0.0.1", "::": "::1"][listenHost] ?? listenHost
    }
}

/// A request for `/readyz` to a node on this machine.
private struct ReadinessProbe {
    private static let timeout = Duration.seconds(3)
    private let address: GrepvineAddress
    private let tls: TLSContext?
    /// The host for which the node's certificate is valid.
    private let certifiedHost: String

    init(_ node: GrepvineServerConfiguration) throws {
        guard let port = node.httpPort else {
            throw CommandError("`ready` needs the HTTP port, which --http-port 0 disables")
        }
        let host = node.localHost
        address = GrepvineAddress(host: host, port: port)
        certifiedHost = node.advertisedHost ?? host
        tls = try node.tls.map { try TLSContext(GrepvineTLSConfiguration(caFile: $0.caFile)) }
    }

    /// Throws the reason unless the node is ready.
    func check() throws(CommandError) {
        let response = try response()
        if response.starts(with: "HTTP/1.1 200".utf8) { return }
        let body = response.firstIndex(of: UInt8(ascii: "{")).map { Array(response[$0...]) }
        if let body, let reason = (try? JSONValue(decoding: body))?["detail"]?.string {
            throw CommandError("not ready: \(reason)", .negative)
        }
        throw CommandError("not ready: \(address) sent an unexpected reply", .negative)
    }

    private func response() throws(CommandError) -> [UInt8] {
        var reason = "no reply"
        do throws(SocketError) {
            let connection = try Connection.open(to: address, timeout: Self.timeout)
            if let tls { connection.startTLS(tls, host: certifiedHost) }
            let request = "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n"
            let response = connection.exchange(
                Array(request.utf8), until: UInt8(ascii: "\n"), timeout: Self.timeout)
            if let response { return response }
            reason = connection.tlsFailure ?? reason
        } catch {
            reason = error.reason
        }
        throw CommandError("cannot reach the node at \(address): \(reason)", .unreachable)
    }
}
