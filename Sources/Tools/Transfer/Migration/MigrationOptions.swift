import GrepvineDistCore
import GrepvineTransport

/// The settings of `import --from`: how to reach the source, and which keys to copy.
struct MigrationOptions: Sendable {
    /// The flags of `import` that apply only to a file.
    private static let fileFlags: [Setting] = [
        .format, .keyField, .numericColumns, .decimalMark, .cellSeparator, .importTTL, .restart,
        .maxLineSize, .partSize,
    ]
    private static let noSource = CommandError("`import` needs a FILE or --from URL")

    let address: GrepvineAddress
    let tls: TLSContext?
    /// The arguments of AUTH; empty if the source needs none.
    let login: [[UInt8]]
    let timeout: Duration
    /// The one database to copy; nil for all.
    let database: Int?
    let pattern: [UInt8]?
    let prefix: [UInt8]
    /// The maximum number of keys per second; nil for no limit.
    let rate: Int?
    /// The maximum size in bytes of a key's payload, and of its decoded value.
    let maxKeySize: Int
    /// Set by a signal, which ends every wait for the source.
    let interruption = Interruption()

    /// Returns whether the source is a server rather than a file. Throws if the flags mix the two.
    static func isRequested(by invocation: Invocation) throws(CommandError) -> Bool {
        func explicit(_ flags: [Setting]) -> String? {
            flags.first(where: invocation.values.isExplicit)?.flag
        }
        guard let file = invocation.arguments.first else {
            guard invocation.values.isSet(.from) else { throw noSource }
            guard let flag = explicit(fileFlags) else { return true }
            throw CommandError("--\(flag) cannot be used with --from")
        }
        if RedisURL.schemes.keys.contains(where: file.hasPrefix) {
            throw CommandError("to copy a server, give its URL with --from")
        }
        guard let flag = explicit(Setting.migrationFlags) else { return false }
        throw CommandError("--\(flag) cannot be used with a FILE")
    }

    init(_ values: ResolvedSettings, _ console: Console) throws(CommandError) {
        guard let source = values[.from] else { throw Self.noSource }
        let url = try RedisURL(source)
        address = url.address
        database = url.database
        tls = try Self.tls(url, values)
        login = try Self.login(url, values, console)
        timeout = values[.fromTimeout]
        pattern = values[.match]?.bytes
        prefix = values[.addedPrefix].bytes
        rate = values[.rate]
        maxKeySize = values[.maxKeySize]
    }

    /// The maximum number of keys that are read at once. With a rate, a tenth of a second's worth.
    var batchSize: Int { max(1, min(1000, (rate ?? .max) / 10)) }

    /// Returns the databases to scan on a server: the one in the URL, or all that have keys.
    func databases(of server: SourceState) -> [Int] {
        database.map { [$0] } ?? server.keyCounts.keys.sorted()
    }

    /// Returns the bytes that precede the names of a database's keys in the cluster.
    func prefix(of database: Int) -> [UInt8] { DatabaseKeyPrefix.prefix(database) + prefix }

    private static func login(
        _ url: RedisURL, _ values: ResolvedSettings, _ console: Console
    ) throws(CommandError) -> [[UInt8]] {
        var passwords = [url.password, values[.fromPassword]?.bytes].compactMap(\.self)
        if values.isSet(.fromPasswordFile) {
            let line = try CredentialLoader.read(.fromPasswordFile, values, console)
            passwords.append(Array(line.utf8))
        }
        try require(
            passwords.count < 2,
            "the source's password must come from only one of the URL, --from-password"
                + " (GREPVINE_FROM_PASSWORD) and --from-password-file")
        guard let user = url.user else { return passwords }
        try require(
            !passwords.isEmpty,
            "the user in --from needs a password; set GREPVINE_FROM_PASSWORD, or use"
                + " --from-password-file; a password alone is written redis://:PASSWORD@HOST")
        return [user] + passwords
    }

    private static func tls(_ url: RedisURL, _ values: ResolvedSettings) throws(CommandError)
        -> TLSContext?
    {
        guard url.usesTLS else {
            let given = [Setting.fromCA, .fromCert, .fromKey].first(where: values.isSet)?.flag
            if let given { throw CommandError("--\(given) needs a rediss:// URL") }
            return nil
        }
        guard let ca = values[.fromCA] else {
            throw CommandError("a rediss:// URL needs --from-ca")
        }
        let files = GrepvineTLSConfiguration(
            caFile: ca, certificateFile: values[.fromCert], keyFile: values[.fromKey])
        do { return try TLSContext(files) } catch { throw CommandError("\(error)") }
    }
}
