/// The settings of `import --from`.
extension Setting {
    package static let migrationFlags: [Setting] = [
        from, fromPassword, fromPasswordFile, fromCA, fromCert, fromKey, fromTimeout, match,
        migrationOverwrite, migrationDryRun, rate, maxKeySize,
    ]

    package static let from = Flag<String?>(
        key: "from", .text("URL"), .load, for: ["import"], isSecret: true,
        "Redis or Valkey server to copy: redis://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE], or"
            + " rediss:// for TLS. For a cluster, any one node. Default database: all.")
    static let fromPassword = Flag<RawArgument?>(
        key: "from.password", .text("PASSWORD"), .load, for: ["import"], isSecret: true,
        "Password for --from. Prefer a file or the environment, as `ps` shows flags.")
    static let fromPasswordFile = Flag<RawArgument?>(
        key: "from.password_file", .raw("FILE"), .load, for: ["import"], isSecret: true,
        "File that holds the password for --from.")
    static let fromCA = Flag<String?>(
        key: "from.ca", .raw("FILE"), .load, for: ["import"],
        "PEM file of the certificate authorities to trust for a rediss:// source.")
    static let fromCert = Flag<String?>(
        key: "from.cert", .raw("FILE"), .load, for: ["import"],
        "PEM file of the certificate to present to a rediss:// source.")
    static let fromKey = Flag<String?>(
        key: "from.key", .raw("FILE"), .load, for: ["import"],
        "PEM file of the unencrypted private key of --from-cert.")
    static let fromTimeout = Flag<Duration>(
        flag: "from-timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
        default: .text("60s"), .load, for: ["import"],
        "With --from: how long the source may stay silent while a reply is due.")
    static let match = Flag<RawArgument?>(
        flag: "match", .raw("PATTERN"), .load, for: ["import"],
        "With --from: copy only the keys that match this pattern, as in SCAN MATCH.")
    package static let migrationOverwrite = Flag<Bool>(
        flag: "overwrite", .toggle, .load, for: ["import"],
        "With --from: replace keys that exist in the cluster. Default: refuse to start if the"
            + " cluster has any key that the copy could replace.")
    package static let migrationDryRun = Flag<Bool>(
        flag: "dry-run", .toggle, .load, for: ["import"],
        "With --from: read and check every key, but write nothing.")
    static let rate = Flag<Int?>(
        flag: "rate", .integer(1...100_000_000), .load, for: ["import"],
        "With --from: maximum number of keys to read per second. Default: no limit.")
    static let maxKeySize = Flag<Int>(
        flag: "max-key-size", .bytes((1 << 10)...(4 << 30)), default: .text("256m"), .load,
        for: ["import"],
        "With --from: keys with more data are not copied. The command holds a key in memory"
            + " several times.")
}
