import Glibc
import GrepvineDistCore
import GrepvineTransport

/// A command's access to its process environment: output streams, environment variables, host name
/// and files. Tests substitute their own.
package struct Console: Sendable {
    /// Standard output, for data only.
    package let output: BufferedOutput
    /// Standard error, for diagnostics only.
    package let errors: BufferedOutput
    package let variables: [String: RawArgument]
    package let hostName: String
    /// Returns the exact bytes of a file, or of standard input for `-`, if they are within a limit.
    package let readFile: @Sendable (RawArgument, _ limit: Int) throws(CommandError) -> [UInt8]
    /// Registers a closure that the first SIGINT or SIGTERM calls instead of ending the process.
    var onInterrupt: @Sendable (@escaping @Sendable () -> Void) -> Void = { _ in }

    package static func process() -> Console {
        Console(
            output: BufferedOutput(descriptor: STDOUT_FILENO),
            errors: BufferedOutput(descriptor: STDERR_FILENO),
            variables: CurrentProcess.environment,
            hostName: HostName.current,
            readFile: { path, limit throws(CommandError) in
                try InputFile(path).readAll(limit: limit)
            },
            onInterrupt: { ShutdownSignals.install(stop: $0) })
    }

    /// The start of a message that replaces the progress line of a terminal.
    private static let eraseLine = Array("\r\u{1b}[K".utf8)

    /// Writes one message to standard error and flushes it. On a terminal, a message continues only
    /// on indented lines, so that the text that it quotes cannot pass for another message.
    package func printMessage(_ message: String, terminator: String = "\n") {
        defer { _ = errors.flush() }
        guard errors.isTerminal else { return errors.write(message + terminator) }
        let text = Array(message.utf8)
        var bytes = text.starts(with: Self.eraseLine) ? Self.eraseLine : []
        let lines = text[bytes.count...].split(
            separator: .lineFeed, omittingEmptySubsequences: false)
        for (index, line) in lines.enumerated() {
            if index > 0 { bytes += (line.starts(with: "  ".utf8) ? "\n" : #"\n"#).utf8 }
            TerminalText.append(line, as: .line, to: &bytes)
        }
        errors.write(formatted: bytes + terminator.utf8)
    }

    /// Writes a diagnostic to standard error, after the name of the program.
    package func warn(_ message: String) { printMessage("grepvine: \(message)") }

    /// Whether a person can see a question and answer it.
    package var canAsk: Bool { errors.isTerminal && isatty(STDIN_FILENO) == 1 }

    /// Asks a question on the terminal, and throws unless the answer is yes.
    package func confirm(_ question: String) throws(CommandError) {
        errors.write("\(question) [y/N] ")
        _ = errors.flush()
        try require(
            ["y", "yes"].contains(readLine()?.lowercased()), "not confirmed; nothing was changed")
    }

    /// Returns whether to colour the output. `--color` takes precedence, then NO_COLOR,
    /// CLICOLOR_FORCE and TERM.
    func usesColor(_ choice: ColorChoice, evenOffTerminal: Bool = false) -> Bool {
        switch choice {
        case .always: return true
        case .never: return false
        case .auto: break
        }
        if let value = variables["NO_COLOR"], !value.isEmpty { return false }
        if let value = variables["CLICOLOR_FORCE"], !value.isEmpty, value != "0" { return true }
        guard output.isTerminal || evenOffTerminal, let term = variables["TERM"] else {
            return false
        }
        return term != "dumb"
    }
}

/// The value of `--color`.
enum ColorChoice: String, CaseIterable, SettingValue { case auto, always, never }
