/// The reason why a command did not run: an error for the client, or chunks that must be loaded
/// first.
struct CommandFailure: Error {
    let text: String
    /// The names of the chunks that the command needs. It is retried once they are loaded.
    let missingChunks: [[UInt8]]

    init(text: String) { (self.text, missingChunks) = (text, []) }

    init(missingChunks: [[UInt8]]) {
        (text, self.missingChunks) = (
            "ERR the command needs chunks that are not loaded", missingChunks
        )
    }

    static let syntax = CommandFailure(text: "ERR syntax error")
    static let notInteger = CommandFailure(text: "ERR value is not an integer or out of range")
    static let wrongArity = CommandFailure(text: "ERR wrong number of arguments")
    static let notPositive = CommandFailure(text: "ERR value is out of range, must be positive")
    static let notFloat = CommandFailure(text: "ERR value is not a valid float")
    static let wrongType = CommandFailure(
        text: "WRONGTYPE Operation against a key holding the wrong kind of value")
}
