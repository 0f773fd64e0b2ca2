/// The settings of `import --from`.
extension Setting {
    package static let migration: [Setting] = [
        sourceSetting(
            "from", .text("URL"), isSecret: true,
            "Redis or Valkey server to copy: redis://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE], or"
                + " rediss:// for TLS. For a cluster, any one node. Default database: all."),
        sourceSetting(
            "from.password", .text("PASSWORD"), isSecret: true,
            "Password for --from. Prefer a file or the environment, as `ps` shows flags."),
        sourceSetting(
            "from.passwordFile", .raw("FILE"), isSecret: true,
            "File that holds the password for --from."),
        sourceSetting(
            "from.ca", .raw("FILE"),
            "PEM file of the certificate authorities to trust for a rediss:// source."),
        sourceSetting(
            "from.cert", .raw("FILE"),
            "PEM file of the certificate to present to a rediss:// source."),
        sourceSetting(
            "from.key", .raw("FILE"), "PEM file of the unencrypted private key of --from-cert."),
        Setting(
            flag: "from-timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
            default: .text("60s"), .load, for: ["import"],
            "With --from: how long the source may stay silent while a reply is due."),
        Setting(
            flag: "match", .raw("PATTERN"), .load, for: ["import"],
            "With --from: copy only the keys that match this pattern, as in SCAN MATCH."),
        Setting(
            flag: "overwrite", .toggle, .load, for: ["import"],
            "With --from: replace keys that exist in the cluster. Default: refuse to start if the"
                + " cluster has any key that the copy could replace."),
        Setting(
            flag: "dry-run", .toggle, .load, for: ["import"],
            "With --from: read and check every key, but write nothing."),
        Setting(
            flag: "rate", .integer(1...100_000_000), .load, for: ["import"],
            "With --from: maximum number of keys to read per second. Default: no limit."),
        Setting(
            flag: "max-key-size", .bytes((1 << 10)...(4 << 30)), default: .text("256m"), .load,
            for: ["import"],
            "With --from: keys with more data are not copied. The command holds a key in memory"
                + " several times."),
    ]

    private static func sourceSetting(
        _ key: String, _ kind: SettingKind, isSecret: Bool = false, _ help: String
    ) -> Setting {
        Setting(key: key, kind, default: .none, .load, for: ["import"], isSecret: isSecret, help)
    }
}
