import GrepvineClient
import GrepvineDistCore
import GrepvineTransport

/// The TLS handshake and the login that precede a benchmark on each Redis connection.
struct BenchLogin {
    private let tls: TLSContext?
    /// The first command: AUTH, or PING to complete the TLS handshake. Empty if none is needed.
    private let command: [String]
    private let timeout: Duration

    init(_ values: ResolvedSettings, _ console: Console) throws(CommandError) {
        let credentials = try CredentialLoader.configured(values, console)?.value
        do {
            tls = try ClientFactory.tls(values).map(TLSContext.init)
        } catch {
            throw CommandError("\(error)")
        }
        guard tls != nil || (values["tls-cert"] ?? values["tls-key"]) == nil else {
            throw ClientFactory.missingAuthority
        }
        if let credentials {
            let secret = String(decoding: credentials.secret, as: UTF8.self)
            command = ["AUTH", credentials.user, secret].compactMap(\.self)
        } else {
            command = tls == nil ? [] : ["PING"]
        }
        timeout = values.duration("timeout")
    }

    func perform(on connection: Connection, to address: Address) throws(CommandError) {
        guard !command.isEmpty else { return }
        if let tls { connection.startTLS(tls, host: address.host) }
        let request =
            "*\(command.count)\r\n" + command.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
        guard
            let reply = connection.exchange(
                Array(request.utf8), until: UInt8(ascii: "\n"), timeout: timeout)
        else {
            throw CommandError(
                "\(address): \(connection.tlsFailure ?? "no reply to \(command[0])")", .unreachable)
        }
        guard reply.first == UInt8(ascii: "+") else {
            let line = reply.dropFirst().prefix { $0 != UInt8(ascii: "\r") }
            throw CommandError("\(address): \(String(decoding: line, as: UTF8.self))")
        }
    }
}
