import GrepvineDistCore

/// A command on several keys, declared once.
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

    /// Where a command says for how long it waits until it has an answer; 0 is for ever.
    package enum Waiting: Hashable, Sendable {
        case never
        /// In seconds.
        case firstWord
        case lastWord
        /// In milliseconds behind BLOCK, from a place on and before STREAMS.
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
