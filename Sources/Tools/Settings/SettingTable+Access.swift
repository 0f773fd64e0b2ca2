package import GrepvineDistCore

/// The flags with which a command authenticates, and those that describe users and tokens.
extension Setting {
    static let accessCommands = [
        "user add", "user list", "user remove", "token create", "token list", "token revoke",
    ]

    private static let authenticating = clientCommands + ["config show"]
    private static let tlsCommands = ["serve", "config show"] + clientCommands
    private static let granting = ["user add", "token create"]

    package static let credentialFlags: [Setting] = [
        tlsDir, tlsCA, tlsCert, tlsKey, token, tokenFile, user, password, passwordFile,
    ]

    package static let tlsDir = Flag<String?>(
        key: "tls.dir", .raw("DIR"), .security, for: tlsCommands,
        "Directory written by `grepvine certs create`; turns TLS on. A node uses ca.pem, "
            + "node.pem, node-key.pem and gossip.key; other commands use ca.pem and, if "
            + "present, admin.pem and admin-key.pem.")
    package static let tlsCA = Flag<String?>(
        key: "tls.ca", .raw("FILE"), .security, for: tlsCommands,
        "PEM file of the certificate authorities to trust; turns TLS on.")
    package static let tlsCert = Flag<String?>(
        key: "tls.cert", .raw("FILE"), .security, for: tlsCommands,
        "PEM file of the certificate to present, followed by its intermediates.")
    package static let tlsKey = Flag<String?>(
        key: "tls.key", .raw("FILE"), .security, for: tlsCommands,
        "PEM file of the unencrypted private key of --tls-cert.")
    static let token = Flag<String?>(
        key: "token", .text("TOKEN"), .security, for: authenticating, isSecret: true,
        "Token to authenticate with. Prefer a file or the environment, as `ps` shows flags.")
    static let tokenFile = Flag<RawArgument?>(
        key: "token_file", .raw("FILE"), .security, for: authenticating, isSecret: true,
        "File that holds the token to authenticate with.")
    static let user = Flag<String?>(
        key: "user", .name, .security, for: authenticating,
        "User to authenticate as, with a password.")
    static let password = Flag<String?>(
        key: "password", .text("PASSWORD"), .security, for: authenticating, isSecret: true,
        "Password of --user. Prefer a file or the environment, as `ps` shows flags.")
    static let passwordFile = Flag<RawArgument?>(
        key: "password_file", .raw("FILE"), .security,
        for: authenticating.filter { $0 != "user add" }, isSecret: true,
        "File that holds the password of --user.")

    package static let accessFlags: [Setting] = [
        role, rolePrefixes, rules, newPasswordFile, certificateOnly, tokenLifetime, comment,
        limitRequests, limitConnections, limitGreps,
    ]

    package static let role = Flag<Role?>(
        flag: "role", .choice(of: Role.self), .general, for: granting,
        "Rights of the holder: to read keys, to read and write keys, or to administer the "
            + "cluster.")
    package static let rolePrefixes = Flag<[String]>(
        flag: "prefix", .repeated(.text("KEYPREFIX")), .general, for: granting,
        "Limit the role to keys that begin with this prefix. May be given several times. "
            + "Default: all keys.")
    package static let rules = Flag<String?>(
        flag: "rules", .text("RULES"), .general, for: ["user add"],
        "Redis ACL rules, separated by spaces, to apply after the role.")
    package static let newPasswordFile = Flag<RawArgument?>(
        flag: "password-file", .raw("FILE"), .general, for: ["user add"],
        "File that holds the new user's password. Default: ask, or read standard input.")
    package static let certificateOnly = Flag<Bool>(
        flag: "certificate-only", .toggle, .general, for: ["user add"],
        "Set no password; the user authenticates with a certificate of its name.")
    package static let tokenLifetime = Flag<Duration?>(
        flag: "expires", .duration(.seconds(1)...DurationFormat.maxDuration), .general,
        for: ["token create"], "Time until the token expires. Default: never.")
    package static let comment = Flag<String?>(
        flag: "comment", .text("TEXT"), .general, for: ["token create"],
        "Purpose of the token, as shown by `token list`.")
    static let limitRequests = Flag<Int?>(
        flag: "limit-requests", .integer(1...1_000_000_000), .limits, for: granting,
        "Maximum requests per second on each node. Default: no limit.")
    static let limitConnections = Flag<Int?>(
        flag: "limit-connections", .integer(1...1_000_000), .limits, for: granting,
        "Maximum connections to each node. Default: no limit.")
    static let limitGreps = Flag<Int?>(
        flag: "limit-greps", .integer(1...10_000), .limits, for: granting,
        "Maximum concurrent greps on each node. Default: no limit.")
}
