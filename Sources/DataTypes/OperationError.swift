import GrepvineDistCore

/// Why an operation changed nothing.
struct OperationError: Error {
    let text: String
    /// Pieces of a collection without which it cannot be done: it is called again with them.
    let wanted: [[UInt8]]

    init(text: String) { (self.text, wanted) = (text, []) }

    init(wanted: [[UInt8]]) { (text, self.wanted) = ("ERR pieces are missing", wanted) }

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
