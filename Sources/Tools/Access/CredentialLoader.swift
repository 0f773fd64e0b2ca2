import Glibc
import Grepvine
import GrepvineDistCore
import Synchronization

/// Reads tokens and passwords from settings, files and the terminal. Its errors name the flag and
/// never its value, which may be a secret that was given in place of a file name.
enum CredentialLoader {
    private static let maxFileSize = 64 << 10

    /// Returns the credentials with which a command authenticates; nil if none are set. A flag
    /// overrides credentials of the other kind from the environment or the configuration file.
    static func configured(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> GrepvineCredentials?
    {
        func choose(_ settings: Setting...) throws(CommandError) -> Setting? {
            let given = settings.filter(values.isSet)
            let explicit = given.filter(values.isExplicit)
            let chosen = explicit.isEmpty ? given : explicit
            try require(
                chosen.count < 2,
                "--\(chosen[0].flag) and --\(chosen[1].flag) cannot be used together")
            return chosen.first
        }
        func secret(_ flag: Setting) throws(CommandError) -> String {
            if let file = flag as? Flag<RawArgument?> { return try read(file, values, console) }
            return values.input(of: flag).value()
        }
        switch try choose(.token, .tokenFile, .user) {
        case nil:
            guard let flag = try choose(.password, .passwordFile) else { return nil }
            throw CommandError("--\(flag.flag) needs --user")
        case Setting.user?:
            guard let user = values[.user], let flag = try choose(.password, .passwordFile) else {
                throw CommandError(
                    "--user needs a password; set GREPVINE_PASSWORD, or use --password-file")
            }
            let password = try secret(flag)
            if flag == Setting.passwordFile, password != password.trimmed {
                console.warn("the white space around the password in --password-file is part of it")
            }
            return .password(user: user, password: password)
        case let flag?: return .token(try secret(flag).trimmed)
        }
    }

    /// Returns the password for `user add`: from `--password-file`, the terminal or standard input.
    static func newPassword(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> String
    {
        let password = try readNewPassword(values, console)
        // `echo secret > file` in cmd.exe leaves a space, which no application would send.
        let edge = password == password.trimmed ? nil : "it begins or ends with white space"
        if let problem = SettingText.invisibleCharacter(in: password) ?? edge {
            throw CommandError("invalid password: \(problem); nothing was changed")
        }
        return password
    }

    private static func readNewPassword(_ values: ResolvedSettings, _ console: Console)
        throws(CommandError) -> String
    {
        if values.isSet(.newPasswordFile) { return try read(.newPasswordFile, values, console) }
        guard console.canAsk else {
            return try line(
                in: console.readLines("-", limit: maxFileSize), from: "standard input")
        }
        let password = try ask("Password: ")
        guard try ask("Repeat the password: ") == password else {
            throw CommandError("the passwords differ; nothing was changed")
        }
        return password
    }

    private static func ask(_ prompt: String) throws(CommandError) -> String {
        let reply = getpass(prompt).flatMap { RawArgument(pointer: $0).text }
        return try line(in: [reply ?? ""], from: "the reply")
    }

    /// Returns the one line of the file that a flag names.
    static func read(_ flag: Flag<RawArgument?>, _ values: ResolvedSettings, _ console: Console)
        throws(CommandError) -> String
    {
        let source = "the file that --\(flag.flag) names"
        guard let path = values[flag] else { throw CommandError("--\(flag.flag) is required") }
        let lines: [String]
        do { lines = try console.readLines(path, limit: maxFileSize) } catch {
            throw CommandError("cannot read \(source): \(error.reason(about: path))")
        }
        return try line(in: lines, from: source)
    }

    private static func line(in all: [String], from source: String) throws(CommandError) -> String {
        let lines = all.filter { !$0.allSatisfy(\.isWhitespace) }
        try require(lines.count == 1, "\(source) must hold the secret as one line of UTF-8")
        return lines[0]
    }
}

/// The credentials of one command. They are read once, because their file may be a pipe.
final class CredentialCache: Sendable {
    private let result = Mutex<Result<GrepvineCredentials?, CommandError>?>(nil)

    func credentials(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> GrepvineCredentials?
    {
        let known: Result<GrepvineCredentials?, CommandError> = result.withLock { result in
            if let result { return result }
            let loaded = Result { () throws(CommandError) in
                try CredentialLoader.configured(values, console)
            }
            result = loaded
            return loaded
        }
        return try known.get()
    }
}
