import Glibc
import GrepvineDistCore
import GrepvineTransport

/// Identifies the service at an address where no node responded, to improve the error message. It
/// sends a Redis `PING`, because users most often give the Redis port by mistake.
enum PortProbe {
    /// The kind of service found at an address.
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

    private static let timeoutMilliseconds: Int32 = 500

    static func probe(at address: Address) -> ProbeResult {
        do throws(SocketError) {
            guard let target = try Resolver.resolve(address).first else { return .unknown }
            let connection = try Connection(to: target)
            guard wait(for: connection, Int16(POLLOUT)) else {
                return .unreachable("no connection")
            }
            try connection.finishConnecting()
            connection.output.append(Array("PING\r\n\r\n".utf8))
            _ = connection.flush()
            guard wait(for: connection, Int16(POLLIN)) else { return .unknown }
            _ = connection.fill()
            return ProbeResult(reply: Array(connection.input.readable))
        } catch {
            return .unreachable(error.reason)
        }
    }

    private static func wait(for connection: Connection, _ event: Int16) -> Bool {
        var entry = pollfd(fd: connection.descriptor, events: event, revents: 0)
        return poll(&entry, 1, timeoutMilliseconds) > 0
    }

    /// Returns the error message for a command that could not reach any node.
    static func message(_ results: [(Address, ProbeResult)]) -> String {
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
