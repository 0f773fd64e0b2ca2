/// The exit status of the `grepvine` process.
package struct ExitCode: RawRepresentable, Hashable, Sendable {
    /// One of the codes below, or the exit status of the child process of `lock`.
    package let rawValue: Int32

    package init(rawValue: Int32) { self.rawValue = rawValue }

    package static let success = ExitCode(rawValue: 0)
    /// A negative result, such as no match or no such key.
    package static let negative = ExitCode(rawValue: 1)
    /// A usage error or other failure.
    package static let failure = ExitCode(rawValue: 2)
    /// The result is incomplete.
    package static let partial = ExitCode(rawValue: 3)
    /// No node could be reached.
    package static let unreachable = ExitCode(rawValue: 4)
    /// A node could not start or continue for a reason that may be temporary; a restart may help.
    package static let temporaryFailure = ExitCode(rawValue: 5)
}

/// An error that ends a command, with the message to print and the exit code.
package struct CommandError: Error, Hashable {
    /// One line for standard error, without the `grepvine:` prefix.
    package let message: String
    package let code: ExitCode

    package init(_ message: String, _ code: ExitCode = .failure) {
        self.message = message
        self.code = code
    }
}

/// Ends the command with a `CommandError` unless `condition` holds.
package func require(
    _ condition: Bool, _ message: @autoclosure () -> String, _ code: ExitCode = .failure
) throws(CommandError) {
    guard condition else { throw CommandError(message(), code) }
}
