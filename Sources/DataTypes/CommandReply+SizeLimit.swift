package import GrepvineDistCore

/// The limit on the reply to one command. A short command can ask for the same element many times,
/// as SRANDMEMBER does with a negative count. The copies share memory until the reply is encoded.
extension CommandReply {
    /// The limit on a node with enough client memory.
    package static let maxSize = 256 << 20

    static func tooLarge(_ limit: Int) -> CommandFailure {
        CommandFailure.error("ERR reply exceeds the limit of \(limit) bytes")
    }

    /// Throws if the reply is an aggregate that exceeds the limit. RESP adds at least six bytes to
    /// each string.
    func checkSize(_ limit: Int) throws(CommandFailure) {
        let count = elementCount
        guard count < 2 || size + 6 * count <= limit else { throw Self.tooLarge(limit) }
    }
}
