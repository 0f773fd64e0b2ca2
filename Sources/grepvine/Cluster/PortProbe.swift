import Glibc
import GrepvineDistCore
import GrepvineTransport

/// Identifies the service at an address where no node responded, to improve the error message. It
/// sends a Redis `PING`, because users most often give the Redis port by mistake.
enum PortProbe {
    /// The kind of service found at an address.
    enum Finding: Hashable, Sendable {
        case nobody(String)
        case redis
        case http
        /// The port accepts connections but sends no recognised reply.
        case silent

        /// Classifies a port by its reply to a `PING`.
        init(answer: [UInt8]) {
            if answer.starts(with: "HTTP/".utf8) {
                self = .http
            } else if let first = answer.first, "+-:$*".utf8.contains(first) {
                self = .redis
            } else {
                self = .silent
            }
        }
    }

    private static let patience: Int32 = 500

    static func look(at address: Address) -> Finding {
        do throws(SocketError) {
            guard let target = try Resolver.resolve(address).first else { return .silent }
            let connection = try Connection(to: target)
            guard wait(for: connection, Int16(POLLOUT)) else { return .nobody("no connection") }
            try connection.finishConnecting()
            connection.output.append(Array("PING\r\n\r\n".utf8))
            _ = connection.flush()
            guard wait(for: connection, Int16(POLLIN)) else { return .silent }
            _ = connection.fill()
            return Finding(answer: Array(connection.input.readable))
        } catch {
            return .nobody(error.reason)
        }
    }

    private static func wait(for connection: Connection, _ event: Int16) -> Bool {
        var entry = pollfd(fd: connection.descriptor, events: event, revents: 0)
        return poll(&entry, 1, patience) > 0
    }

    /// Returns the error message for a command that could not reach any node.
    static func message(_ findings: [(Address, Finding)]) -> String {
        let places = findings.map { address, finding in
            switch finding {
            case .nobody(let reason): "\(address) (\(reason))"
            case .redis: "\(address) (a Redis port)"
            case .http: "\(address) (an HTTP port)"
            case .silent: "\(address)"
            }
        }
        let isWrongPort = findings.contains { [.redis, .http].contains($0.1) }
        return "cannot connect to a node at " + places.joined(separator: " or ")
            + (isWrongPort
                ? "; use the node's RPC port (--port, default 7946)"
                : "; use --server for another address, or start a local cluster with"
                    + " `grepvine dev`")
    }
}
