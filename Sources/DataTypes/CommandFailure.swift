package import GrepvineDistCore

/// The reason why a command did not run: an error for the client, or input that must be loaded
/// first.
package struct CommandFailure: Error {
    package let text: String
    let code: CommandReply.ErrorCode
    /// Whether the command runs again once the keys or chunks that it has requested are loaded.
    private(set) var isMissingInput = false

    package var reply: CommandReply { .error(text, code) }

    /// The failure whose reply is this error. The text begins with a prefix such as `ERR`.
    package static func error(_ text: String, _ code: CommandReply.ErrorCode = .other) -> Self {
        Self(text: text, code: code)
    }

    static let missingInput = CommandFailure(
        text: "ERR the command needs data that is not loaded yet", code: .other,
        isMissingInput: true)

    static func tooLarge(_ subject: String, _ size: Int, limit: Int) -> CommandFailure {
        CommandFailure.error(
            "ERR \(subject) would have \(size) bytes, the limit is \(limit)"
                + " (max-value-size); nothing was written", .tooLarge)
    }

    static func loadLimit(_ size: Int, limit: Int) -> CommandFailure {
        CommandFailure.error(
            "ERR the command would load \(size) bytes of the value, the limit is \(limit);"
                + " nothing was written")
    }

    static let corruptChunks = CommandFailure.error(
        "ERR the collection is corrupt: its chunk index is invalid")
    package static let syntax = CommandFailure.error("ERR syntax error")
    package static let notInteger = CommandFailure.error(
        "ERR value is not an integer or out of range", .notInteger)
    static let wrongArity = CommandFailure.error("ERR wrong number of arguments")
    static let notPositive = CommandFailure.error("ERR value is out of range, must be positive")
    static let notFloat = CommandFailure.error("ERR value is not a valid float")
    package static let wrongType = CommandFailure.error(
        "WRONGTYPE Operation against a key holding the wrong kind of value", .wrongType)
}
