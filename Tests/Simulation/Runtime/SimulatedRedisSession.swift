import GrepvineReports
import GrepvineSessions
import GrepvineTransport

/// A simulated TCP connection between a Redis client and a node. The node's end is a session of its
/// `SessionTable`.
final class SimulatedRedisSession {
    /// Redis sessions have IDs from this one upwards, and all other sessions have lower IDs.
    static let firstID: UInt64 = 1 << 48

    /// The number of the Redis client; nil for a client that takes `output` itself.
    let client: Int?
    let machine: Int
    let boot: Int
    let server: ServerSession
    /// The buffers of the node's socket: what has arrived and is unread, and what has been written.
    var input = IOBuffer()
    var output = IOBuffer()
    /// The most bytes that one read returns, and that `output` holds.
    var window = Int.max
    /// The bytes that the client has received and not yet decoded.
    var replies = IOBuffer()
    var decoder = RESPReplyDecoder()
    /// Arrival time of the last segment, in either direction.
    var lastArrival: Int64 = 0

    init(client: Int?, machine: Int, boot: Int, server: ServerSession) {
        self.client = client
        self.machine = machine
        self.boot = boot
        self.server = server
    }

    /// Whether a poller would report input that the node wants.
    var isReadable: Bool { server.isOpen && server.isReading && !input.isEmpty }
}

/// An event of a Redis client or on its connection.
enum RedisClientEvent {
    /// Bytes of commands reach the node.
    case input([UInt8], SimulatedRedisSession)
    /// Bytes of replies reach the client.
    case output([UInt8], SimulatedRedisSession)
    /// The node learns that the client has closed the connection.
    case closed(SimulatedRedisSession)
    /// The client learns that the node has closed the connection.
    case ended(SimulatedRedisSession)
    /// The client sends its next pipeline.
    case next(client: Int)
    /// The client gives up the pipeline with this number if it is still in flight.
    case timeout(client: Int, pipeline: Int)

    /// The machine that handles this event; nil if the client does.
    var machine: Int? {
        switch self {
        case .input(_, let session), .closed(let session): session.machine
        case .output, .ended, .next, .timeout: nil
        }
    }
}

extension SimulatedProcess {
    func redisSession(_ id: UInt64) -> SimulatedRedisSession? {
        redisSessions.first { $0.server.id == id }
    }
}
