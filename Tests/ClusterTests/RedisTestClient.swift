import GrepvineReports
import GrepvineTransport

/// A minimal blocking Redis client.
final class RedisTestClient {
    let socket: TCPSocket
    private var pending: [UInt8] = []

    init(port: UInt16, timeout: Duration = harnessTimeout, host: UInt32 = 1) throws {
        socket = try TCPSocket(port: port, timeout: timeout, host: host)
    }

    func call(_ arguments: String...) throws -> RESPValue { try call(arguments) }

    func call(_ arguments: [String]) throws -> RESPValue {
        try socket.write(Self.command(arguments))
        return try reply()
    }

    func reply() throws -> RESPValue {
        var decoder = RESPReplyDecoder()
        while true {
            let outcome = pending.withUnsafeBytes { decoder.next($0) }
            switch outcome {
            case .reply(let value, let length):
                pending.removeFirst(length)
                return value
            case .invalid(let error): throw HarnessError("invalid reply: \(error)")
            case .needMore:
                guard let more = try socket.read() else {
                    throw HarnessError("the node closed the connection")
                }
                pending += more
            }
        }
    }

    static func command(_ arguments: [String]) -> [UInt8] {
        var bytes = Array("*\(arguments.count)\r\n".utf8)
        for word in arguments {
            bytes += Array("$\(word.utf8.count)\r\n".utf8) + Array(word.utf8) + [0x0d, 0x0a]
        }
        return bytes
    }
}

extension RESPValue {
    var isError: Bool { if case .error = self { true } else { false } }

    var integer: Int64? { if case .integer(let number) = self { number } else { nil } }

    static let ok = RESPValue.simple("OK")
}
