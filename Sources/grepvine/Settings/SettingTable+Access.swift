import GrepvineDistCore
import GrepvineTools

/// The flags with which a command authenticates, and those that describe users and tokens.
extension Setting {
    static let accessCommands = [
        "user add", "user list", "user remove", "token create", "token list", "token revoke",
    ]

    private static let authenticating = clientCommands + ["config show"]
    private static let granting = ["user add", "token create"]

    static let credentials: [Setting] = [
        Setting(
            key: "token", .text("TOKEN"), default: .none, .security, for: authenticating,
            isSecret: true,
            "Token to authenticate with. Prefer a file or the environment, as `ps` shows flags."),
        Setting(
            key: "tokenFile", .raw("FILE"), default: .none, .security, for: authenticating,
            isSecret: true, "File that holds the token to authenticate with."),
        Setting(
            key: "user", .name, default: .none, .security, for: authenticating,
            "User to authenticate as, with a password."),
        Setting(
            key: "password", .text("PASSWORD"), default: .none, .security, for: authenticating,
            isSecret: true,
            "Password of --user. Prefer a file or the environment, as `ps` shows flags."),
        Setting(
            key: "passwordFile", .raw("FILE"), default: .none, .security,
            for: authenticating.filter { $0 != "user add" }, isSecret: true,
            "File that holds the password of --user."),
    ]

    static let access: [Setting] = [
        Setting(
            flag: "role", .choice(of: Role.self), .general, for: granting,
            "Rights of the holder: to read keys, to read and write keys, or to administer the "
                + "cluster."),
        Setting(
            flag: "prefix", .repeated(.text("KEYPREFIX")), .general, for: granting,
            "Limit the role to keys that begin with this prefix. May be given several times. "
                + "Default: all keys."),
        Setting(
            flag: "rules", .text("RULES"), .general, for: ["user add"],
            "Redis ACL rules, separated by spaces, to apply after the role."),
        Setting(
            flag: "password-file", .raw("FILE"), .general, for: ["user add"],
            "File that holds the new user's password. Default: ask, or read standard input."),
        Setting(
            flag: "certificate-only", .toggle, .general, for: ["user add"],
            "Set no password; the user authenticates with a certificate of its name."),
        Setting(
            flag: "expires", .duration(.seconds(1)...DurationFormat.maxDuration), .general,
            for: ["token create"], "Time until the token expires. Default: never."),
        Setting(
            flag: "comment", .text("TEXT"), .general, for: ["token create"],
            "Purpose of the token, as shown by `token list`."),
        Setting(
            flag: "limit-requests", .integer(1...1_000_000_000), .limits, for: granting,
            "Maximum requests per second on each node. Default: no limit."),
        Setting(
            flag: "limit-connections", .integer(1...1_000_000), .limits, for: granting,
            "Maximum connections to each node. Default: no limit."),
        Setting(
            flag: "limit-greps", .integer(1...10_000), .limits, for: granting,
            "Maximum concurrent greps on each node. Default: no limit."),
    ]
}
