import GrepvineDistCore

/// The reason why a command did not run: an error for the client, or chunks that must be loaded
/// first.
struct OperationError: Error {
    let text: String
    /// The names of the chunks that the command needs. It is retried once they are loaded.
    let wanted: [[UInt8]]

    init(text: String) { (self.text, wanted) = (text, []) }

    init(wanted: [[UInt8]]) { (text, self.wanted) = ("ERR the command needs chunks that are not loaded", wanted) }

    static let syntax = OperationError(text: "ERR syntax error")
    static let notInteger = OperationError(
        text: "ERR value is not an integer or out of range")
    static let wrongCount = OperationError(text: "ERR wrong number of arguments")
    static let notPositive = OperationError(
        text: "ERR value is out of range, must be positive")
    static let notFloat = OperationError(text: "ERR value is not a valid float")
    static let wrongType = OperationError(
        text: "WRONGTYPE Operation against a key holding the wrong kind of value")
}
