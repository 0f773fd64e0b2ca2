/// A subcommand of `grepvine`: its name, arguments, help text and implementation.
package struct Command: Sendable {
    /// One word, or two for a nested subcommand such as `config show`.
    package let name: String
    /// The positional arguments as shown in help, such as `KEY VALUE`.
    package let arguments: String
    /// The number of positional arguments; by default, one for each word of `arguments`.
    package let arity: ClosedRange<Int>
    /// One line for the list of commands.
    package let summary: String
    /// Additional paragraphs for the command's help page.
    package let details: [String]
    /// Flags that users may expect but the command does not support, each with the reason.
    package let unsupportedFlags: [String: String]
    package let run: @Sendable (Invocation) async throws -> ExitCode

    package init(
        _ name: String, arguments: String = "", arity: ClosedRange<Int>? = nil,
        summary: String, details: [String] = [], unsupportedFlags: [String: String] = [:],
        run: @escaping @Sendable (Invocation) async throws -> ExitCode
    ) {
        self.name = name
        self.arguments = arguments
        let words = arguments.split(separator: " ").count
        self.arity = arity ?? words...words
        self.summary = summary
        self.details = details
        self.unsupportedFlags = unsupportedFlags
        self.run = run
    }
}

/// The inputs of one command run: resolved settings, positional arguments and the console.
package struct Invocation: Sendable {
    package let command: Command
    package let values: ResolvedSettings
    package let arguments: [RawArgument]
    package let console: Console
    let credentials = CredentialCache()

    package init(
        command: Command, values: ResolvedSettings, arguments: [RawArgument], console: Console
    ) {
        self.command = command
        self.values = values
        self.arguments = arguments
        self.console = console
    }

    /// Prints a result in the form that `--json` selects.
    package func print(_ text: @autoclosure () -> String, json: @autoclosure () -> String) {
        console.output.write(values[.json] ? json() : text())
    }
}
