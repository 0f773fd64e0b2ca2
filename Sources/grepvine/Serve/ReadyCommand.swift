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
            "The exit code is 0 if the node is ready, 1 if it is not, and 4 if it does not reply.",
        ]
    ) { invocation in
        let probes = try PerCoreNodes.configurations(
            GrepvineServerConfiguration(invocation.values), count: invocation.values[.cores]
        ).map(ReadinessProbe.init)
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
        let host = ["0.0.0.0": "127.0.0.1", "::": "::1"][node.listenHost] ?? node.listenHost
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
