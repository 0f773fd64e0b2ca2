import Glibc
import GrepvineClient

/// Reads tokens and passwords from settings, files and the terminal. Its errors name the flag and
/// never its value, which may be a secret that was given in place of a file name.
enum CredentialLoader {
    /// Returns the credentials with which a command authenticates; nil if none are set. A flag
    /// overrides credentials of the other kind from the environment or the configuration file.
    static func configured(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> GrepvineCredentials?
    {
        let flags = values.settings.filter { $0.key != nil }.map(\.flag)
        func choose(_ names: String...) throws(CommandError) -> String? {
            let given = names.filter { flags.contains($0) && values[$0] != nil }
            let explicit = given.filter {
                if case .flag? = values[$0]?.origin { true } else { false }
            }
            let chosen = explicit.isEmpty ? given : explicit
            guard chosen.count < 2 else {
                throw CommandError("--\(chosen[0]) and --\(chosen[1]) cannot be used together")
            }
            return chosen.first
        }
        func secret(_ flag: String) throws(CommandError) -> String {
            flag.hasSuffix("-file") ? try read(flag, values, console) : values.text(flag)
        }
        switch try choose("token", "token-file", "user") {
        case nil:
            guard let flag = try choose("password", "password-file") else { return nil }
            throw CommandError("--\(flag) needs --user")
        case "user":
            guard let flag = try choose("password", "password-file") else {
                throw CommandError(
                    "--user needs a password; set GREPVINE_PASSWORD, or use --password-file")
            }
            return .password(user: values.text("user"), password: try secret(flag))
        case let flag?: return .token(try secret(flag))
        }
    }

    /// Returns the password for `user add`: from `--password-file`, the terminal or standard input.
    static func newPassword(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> String
    {
        if values["password-file"] != nil { return try read("password-file", values, console) }
        guard console.errors.isTerminal, isatty(STDIN_FILENO) == 1 else {
            return try line(in: console.readFile("/dev/stdin"), from: "standard input")
        }
        let password = try ask("Password: ")
        guard try ask("Repeat the password: ") == password else {
            throw CommandError("the passwords differ; nothing was changed")
        }
        return password
    }

    private static func ask(_ prompt: String) throws(CommandError) -> String {
        try line(
            in: getpass(prompt).map { RawArgument(pointer: $0).bytes } ?? [], from: "the reply")
    }

    /// Returns the one line of the file that a flag names.
    static func read(_ flag: String, _ values: ResolvedSettings, _ console: Console)
        throws(CommandError) -> String
    {
        guard let path = values.rawValue(flag), let bytes = try? console.readFile(path) else {
            throw CommandError("cannot read the file that --\(flag) names")
        }
        return try line(in: bytes, from: "the file that --\(flag) names")
    }

    private static func line(in bytes: [UInt8], from source: String) throws(CommandError) -> String
    {
        let lines = String(validating: bytes, as: UTF8.self)?.split(whereSeparator: \.isNewline)
        guard let lines, lines.count == 1 else {
            throw CommandError("\(source) must hold the secret as one line of UTF-8")
        }
        return String(lines[0])
    }
}
