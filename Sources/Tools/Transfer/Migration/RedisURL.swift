import GrepvineDistCore

/// The parts of `redis://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE]`. Errors never quote the URL,
/// because any part of a malformed one may belong to the password.
struct RedisURL: Hashable, Sendable {
    /// The schemes, each with whether it means TLS.
    static let schemes = [
        "redis://": false, "rediss://": true, "valkey://": false, "valkeys://": true,
    ]

    let address: GrepvineAddress
    let usesTLS: Bool
    private(set) var user: [UInt8]?
    private(set) var password: [UInt8]?
    private(set) var database: Int?

    init(_ text: String) throws(CommandError) {
        guard let scheme = Self.schemes.first(where: { text.utf8.starts(with: $0.key.utf8) }) else {
            throw Self.invalid("it must begin with redis:// or rediss://")
        }
        usesTLS = scheme.value
        var rest = Array(text.utf8).dropFirst(scheme.key.utf8.count)
        var login: [[UInt8]] = []
        if let end = rest.lastIndex(of: UInt8(ascii: "@")) {
            for part in Self.split(rest[..<end], at: ":") { login.append(try Self.unescaped(part)) }
            rest = rest[(end + 1)...]
        }
        let parts = Self.split(rest, at: "/").map { String(decoding: $0, as: UTF8.self) }
        guard !rest.contains(where: "?#".utf8.contains) else {
            throw Self.invalid("it cannot have parameters")
        }
        guard let address = AddressFormat.parse(parts[0], port: 6379) else {
            throw Self.invalid("expected HOST, HOST:PORT or [IPV6]:PORT")
        }
        self.address = address
        user = login.first.flatMap { $0.isEmpty ? nil : $0 }
        password = login.dropFirst().first
        guard parts.count > 1, !parts[1].isEmpty else { return }
        guard let number = Int(parts[1]), (0..<DatabaseKeyPrefix.count).contains(number) else {
            throw Self.invalid("the database must be 0 to \(DatabaseKeyPrefix.count - 1)")
        }
        database = number
    }

    /// Splits at the first separator into one or two parts.
    private static func split(_ bytes: ArraySlice<UInt8>, at separator: Unicode.Scalar)
        -> [ArraySlice<UInt8>]
    {
        bytes.split(
            separator: UInt8(ascii: separator), maxSplits: 1, omittingEmptySubsequences: false)
    }

    private static func unescaped(_ text: ArraySlice<UInt8>) throws(CommandError) -> [UInt8] {
        let encoded = String(decoding: text, as: UTF8.self)
        guard let bytes = percentDecoded(encoded[...].utf8) else {
            throw invalid("write % as %25 in a user or password")
        }
        return bytes
    }

    private static func invalid(_ reason: String) -> CommandError {
        CommandError("--from: invalid URL; \(reason)")
    }
}
