import GrepvineDistCore

/// The definition of a command that runs as a transaction, usually on several keys: its handler and
/// the metadata that COMMAND reports.
package struct ProgramCommand: Sendable {
    typealias Function =
        @Sendable (inout Workspace, Arguments) throws(OperationError) -> OperationReply

    package let name: String
    package let arity: Int
    package let keys: KeyPlaces
    package let isWrite: Bool
    package let group: String
    package let summary: String
    package let waits: Waiting
    let function: Function

    /// The position of a blocking command's timeout argument. A timeout of 0 blocks indefinitely.
    package enum Waiting: Hashable, Sendable {
        case never
        /// The timeout is the first argument, in seconds. `lastArgument` also uses seconds.
        case firstWord
        case lastWord
        /// The timeout follows BLOCK, in milliseconds. The option lies between position `from` and
        /// STREAMS.
        case blockOption(from: Int)
    }

    init(
        _ name: String, _ arity: Int, _ keys: (Int, Int, Int), _ group: String, _ summary: String,
        further: FurtherKeys = .none, write: Bool = true, waits: Waiting = .never,
        _ function: @escaping Function
    ) {
        self.name = name
        self.arity = arity
        self.keys = KeyPlaces(keys, further: further)
        self.waits = waits
        isWrite = write
        self.group = group
        self.summary = summary
        self.function = function
    }
}
