import GrepvineDistCore

/// The definition of a command that runs as a transaction, usually on several keys: its handler and
/// the metadata that COMMAND reports.
package struct MultiKeyCommand: Sendable {
    typealias Handler =
        @Sendable (inout TransactionContext, CommandArguments) throws(CommandFailure) ->
        CommandReply

    package let name: String
    package let arity: Int
    package let keys: KeySpec
    package let isWrite: Bool
    package let group: String
    package let summary: String
    package let blocking: BlockingTimeout
    let handler: Handler

    /// The position of a blocking command's timeout argument. A timeout of 0 blocks indefinitely.
    package enum BlockingTimeout: Hashable, Sendable {
        case never
        /// The timeout is the first argument, in seconds. `lastArgument` also uses seconds.
        case firstArgument
        case lastArgument
        /// The timeout follows BLOCK, in milliseconds. The option lies between position `from` and
        /// STREAMS.
        case blockOption(from: Int)
    }

    init(
        _ name: String, _ arity: Int, _ keys: (Int, Int, Int), _ group: String, _ summary: String,
        movable: MovableKeys = .none, write: Bool = true, blocking: BlockingTimeout = .never,
        _ handler: @escaping Handler
    ) {
        self.name = name
        self.arity = arity
        self.keys = KeySpec(keys, movable: movable)
        self.blocking = blocking
        isWrite = write
        self.group = group
        self.summary = summary
        self.handler = handler
    }
}
