import Glibc
import GrepvineDistCore
import GrepvineReports
import GrepvineTransport

/// The reason why a Redis server could not be read to the end.
struct SourceError: Error {
    enum Kind {
        /// No connection could be established, or the server stayed silent.
        case unreachable
        /// An established connection ended.
        case disconnected
        /// A reply exceeds the limit. The connection is unusable.
        case tooLarge
        /// The server answered with an error, or not as Redis does.
        case refused
        case interrupted
    }

    let kind: Kind
    let message: String

    init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    /// Creates the error for a reply that is an error or has the wrong shape.
    init(reply: RESPValue, to command: String) {
        let text = reply.errorText ?? "unexpected reply"
        self.init(.refused, "\(command) failed: \(text)")
    }
}

/// A blocking, pipelined connection to a Redis server that is being copied.
final class SourceConnection {
    /// The size limit in bytes for replies other than values.
    private static let maxReplySize = 128 << 20
    /// The time after which a wait checks for an interruption.
    private static let pollInterval = Duration.milliseconds(100)

    private let connection: Connection
    private let timeout: Duration
    private let isStopped: @Sendable () -> Bool

    /// Connects to the first of the host's addresses that answers, and logs in.
    static func open(_ address: GrepvineAddress, _ options: MigrationOptions) throws(SourceError)
        -> SourceConnection
    {
        var failure = SourceError(.unreachable, "the host has no address")
        for peer in try reaching({ try Resolver.resolve(address) }) {
            do throws(SourceError) {
                let source = try SourceConnection(peer, options)
                if let tls = options.tls { source.connection.startTLS(tls, host: address.host) }
                try source.logIn(options.login)
                return source
            } catch {
                guard error.kind == .unreachable else { throw error }
                failure = error
            }
        }
        throw failure
    }

    private init(_ peer: SocketAddress, _ options: MigrationOptions) throws(SourceError) {
        let limit = max(options.maxKeySize, Self.maxReplySize) + (1 << 20)
        connection = try Self.reaching { try Connection(to: peer, inputLimit: limit) }
        timeout = options.timeout
        isStopped = options.interruption.test
        guard connection.isConnecting else { return }
        try wait(for: POLLOUT)
        try Self.reaching { try connection.finishConnecting() }
    }

    private static func reaching<Value>(_ body: () throws -> Value) throws(SourceError) -> Value {
        do { return try body() } catch { throw SourceError(.unreachable, "\(error)") }
    }

    private func logIn(_ login: [[UInt8]]) throws(SourceError) {
        guard !login.isEmpty else { return }
        send("AUTH", login)
        guard case .error(let text) = try receive() else { return }
        // The server's own text is not shown, because it may repeat the arguments.
        throw SourceError(
            .refused,
            text.hasPrefix("WRONGPASS")
                ? "the user or password is wrong"
                : "AUTH failed; check that the server requires a password")
    }

    /// Queues a command, which the next `receive` sends.
    func send(_ name: String, _ arguments: [[UInt8]] = []) {
        connection.output.appendArrayHeader(1 + arguments.count)
        connection.output.appendBulk(name)
        for argument in arguments { connection.output.appendBulk(argument) }
    }

    /// Sends one command and returns its reply, which may be an error.
    func ask(_ name: String, _ arguments: String...) throws(SourceError) -> RESPValue {
        send(name, arguments.map { Array($0.utf8) })
        return try receive()
    }

    /// Returns the next reply, which may have at most `limit` bytes.
    func receive(limit: Int = maxReplySize) throws(SourceError) -> RESPValue {
        var decoder = RESPReplyDecoder(limit: limit)
        while true {
            switch decoder.next(UnsafeRawBufferPointer(connection.input.readable)) {
            case .reply(let reply, let length):
                connection.input.consume(length)
                if length > 1 << 20 { connection.shrink(keeping: 1 << 20) }
                return reply
            case .invalid(.tooLong): throw SourceError(.tooLarge, "a reply exceeds \(limit) bytes")
            case .invalid(let error):
                throw SourceError(.refused, "the server does not speak Redis's protocol: \(error)")
            case .needMore: try transfer()
            }
        }
    }

    /// Sends what the socket accepts, and waits for more input.
    private func transfer() throws(SourceError) {
        if case .failed(let code) = connection.flush() { throw failure(code) }
        try wait(for: connection.needsFlush ? POLLIN | POLLOUT : POLLIN)
        switch connection.fill(expecting: 256 << 10) {
        case .read, .wouldBlock: break
        case .full: throw SourceError(.tooLarge, "a reply exceeds \(connection.inputLimit) bytes")
        case .closed: throw SourceError(.disconnected, "the server closed the connection")
        case .failed(let code): throw failure(code)
        }
    }

    private func failure(_ code: Int32) -> SourceError {
        SourceError(.disconnected, connection.tlsFailure ?? String(cString: strerror(code)))
    }

    private func wait(for events: Int32) throws(SourceError) {
        let deadline = SystemClock.instant() + timeout
        repeat {
            guard !isStopped() else { throw SourceError(.interrupted, "interrupted") }
            if connection.wait(for: events, timeout: min(timeout, Self.pollInterval)) { return }
        } while SystemClock.instant() < deadline
        throw SourceError(
            .unreachable, "no reply within \(DurationFormat.text(timeout)) (--from-timeout)")
    }
}

extension RESPValue {
    /// The text of an error reply, safe to print; nil for any other reply.
    var errorText: String? {
        if case .error(let text) = self { text.utf8.prefix(200).printable } else { nil }
    }
}

extension Sequence<UInt8> {
    /// The bytes as printable ASCII, with the escapes that redis-cli accepts within double quotes.
    var printable: String {
        var text = ""
        for byte in self {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"): text += "\\\(Unicode.Scalar(byte))"
            case 0x20..<0x7f: text.unicodeScalars.append(Unicode.Scalar(byte))
            default: text += (byte < 16 ? "\\x0" : "\\x") + String(byte, radix: 16)
            }
        }
        return text
    }
}
