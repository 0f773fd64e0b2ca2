import Glibc
import GrepvineDistCore
import GrepvineTransport

/// Who is at an address where no node answered: asked as a Redis client would ask, because that is
/// the port that people name by mistake.
enum PortProbe {
    enum Finding: Hashable, Sendable {
        case nobody(String)
        case redis
        case http
        /// Somebody takes connections and says nothing that is known.
        case silent

        /// Classifies a port by its answer to a `PING`.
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

    /// What to say in the place of a failure that could reach nobody.
    static func message(_ findings: [(Address, Finding)]) -> String {
        let places = findings.map { address, finding in
            switch finding {
            case .nobody(let reason): "\(address) (\(reason))"
            case .redis: "\(address), which speaks the Redis protocol"
            case .http: "\(address), which speaks HTTP"
            case .silent: "\(address)"
            }
        }
        let isWrongPort = findings.contains { [.redis, .http].contains($0.1) }
        return "no node answers at " + places.joined(separator: ", nor at ")
            + (isWrongPort
                ? "; a node's own port is 7946 unless --port says otherwise"
                : "; `grepvine dev` starts some to try, --server names others")
    }
}
