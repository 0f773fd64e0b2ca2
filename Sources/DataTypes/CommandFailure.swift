package import GrepvineDistCore

/// The reason why a command did not run: an error for the client, or input that must be loaded
/// first.
package struct CommandFailure: Error {
    package let text: String
    let code: CommandReply.ErrorCode
    /// Whether the command runs again once the keys or chunks that it has requested are loaded.
    private(set) var isMissingInput = false

    package init(text: String, _ code: CommandReply.ErrorCode = .other) {
        (self.text, self.code) = (text, code)
    }

    var reply: CommandReply { .error(text, code) }

    /// The failure whose reply is this error. The text begins with a prefix such as `ERR`.
    package static func error(_ text: String, _ code: CommandReply.ErrorCode = .other) -> Self {
        Self(text: text, code)
    }

    static let missingInput = {
        var failure = CommandFailure(text: "ERR the command needs data that is not loaded yet")
        failure.isMissingInput = true
        return failure
    }()

    static func tooLarge(_ subject: String, _ size: Int, limit: Int) -> CommandFailure {
        CommandFailure(
            text: "ERR \(subject) would have \(size) bytes, the limit is \(limit)"
                + " (max-value-size); nothing was written", .tooLarge)
    }

    static func loadLimit(_ size: Int, limit: Int) -> CommandFailure {
        CommandFailure(
            text: "ERR the command would load \(size) bytes of the value, the limit is \(limit);"
                + " nothing was written")
    }

    static let corruptChunks = CommandFailure(
        text: "ERR the collection is corrupt: its chunk index is invalid")
    package static let syntax = CommandFailure(text: "ERR syntax error")
    package static let notInteger = CommandFailure(
        text: "ERR value is not an integer or out of range", .notInteger)
    static let wrongArity = CommandFailure(text: "ERR wrong number of arguments")
    static let notPositive = CommandFailure(text: "ERR value is out of range, must be positive")
    static let notFloat = CommandFailure(text: "ERR value is not a valid float")
    package static let wrongType = CommandFailure(
        text: "WRONGTYPE Operation against a key holding the wrong kind of value", .wrongType)
}
