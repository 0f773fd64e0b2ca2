import Glibc
import GrepvineDistCore
import GrepvineTransport

/// Identifies the service at an address where no node responded, to improve the error message. It
/// sends a Redis `PING`, because users most often give the Redis port by mistake.
enum PortProbe {
    enum ProbeResult: Hashable, Sendable {
        case unreachable(String)
        case redis
        case http
        /// The port accepts connections but sends no recognised reply.
        case unknown

        /// Classifies a port by its reply to a `PING`.
        init(reply: [UInt8]) {
            if reply.starts(with: "HTTP/".utf8) {
                self = .http
            } else if let first = reply.first, "+-:$*".utf8.contains(first) {
                self = .redis
            } else {
                self = .unknown
            }
        }
    }

    private static let timeout = Duration.milliseconds(500)

    static func probe(at address: GrepvineAddress, tls: TLSContext? = nil) -> ProbeResult {
        do throws(SocketError) {
            let connection = try Connection.open(to: address, timeout: timeout)
            if let tls { connection.startTLS(tls, host: address.host) }
            let reply = connection.exchange(Array("PING\r\n\r\n".utf8), timeout: timeout)
            return ProbeResult(reply: reply ?? [])
        } catch {
            return .unreachable(error.reason)
        }
    }

    /// Returns the error message for a command that could not reach any node.
    static func message(_ results: [(GrepvineAddress, ProbeResult)]) -> String {
        let endpoints = results.map { address, result in
            switch result {
            case .unreachable(let reason): "\(address) (\(reason))"
            case .redis: "\(address) (a Redis port)"
            case .http: "\(address) (an HTTP port)"
            case .unknown: "\(address)"
            }
        }
        let isWrongPort = results.contains { [.redis, .http].contains($0.1) }
        return "cannot connect to a node at " + endpoints.joined(separator: " or ")
            + (isWrongPort
                ? "; use the node's RPC port (--port, default 7946)"
                : "; use --server for another address, or start a local cluster with"
                    + " `grepvine dev`")
    }
}
