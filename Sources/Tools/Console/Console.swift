import Glibc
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

    /// Writes one line to standard error and flushes it.
    package func printMessage(_ message: String, terminator: String = "\n") {
        errors.write(message + terminator)
        _ = errors.flush()
    }

    /// Writes a diagnostic to standard error, after the name of the program.
    package func warn(_ message: String) { printMessage("grepvine: \(message)") }

    /// Whether a person can see a question and answer it.
    package var canAsk: Bool { errors.isTerminal && isatty(STDIN_FILENO) == 1 }

    /// Asks a question on the terminal, and throws unless the answer is yes.
    package func confirm(_ question: String) throws(CommandError) {
        printMessage("\(question) [y/N]", terminator: " ")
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
