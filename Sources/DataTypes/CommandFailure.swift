import GrepvineDistCore

/// The reason why a command did not run: an error for the client, or chunks that must be loaded
/// first.
struct CommandFailure: Error {
    let text: String
    let code: CommandReply.ErrorCode
    /// The names of the chunks that the command needs. It is retried once they are loaded.
    let missingChunks: [[UInt8]]

    init(text: String, _ code: CommandReply.ErrorCode = .other) {
        (self.text, self.code, missingChunks) = (text, code, [])
    }

    init(missingChunks: [[UInt8]]) {
        (text, code) = ("ERR the command needs chunks that are not loaded", .other)
        self.missingChunks = missingChunks
    }

    var reply: CommandReply { .error(text, code) }

    static let syntax = CommandFailure(text: "ERR syntax error")
    static let notInteger = CommandFailure(
        text: "ERR value is not an integer or out of range", .notInteger)
    static let wrongArity = CommandFailure(text: "ERR wrong number of arguments")
    static let notPositive = CommandFailure(text: "ERR value is out of range, must be positive")
    static let notFloat = CommandFailure(text: "ERR value is not a valid float")
    static let wrongType = CommandFailure(
        text: "WRONGTYPE Operation against a key holding the wrong kind of value", .wrongType)
}
