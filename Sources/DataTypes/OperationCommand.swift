import GrepvineDistCore

/// One operation under its name in the Redis protocol, declared once: the function that does it,
/// and what clients may ask about it.
package struct OperationCommand: Sendable {
    package enum Keys: Hashable, Sendable {
        case one
        /// The operation is applied to each key separately.
        case several

        package var places: KeyPlaces { KeyPlaces((1, self == .several ? -1 : 1, 1)) }
    }

    package let name: String
    /// Words of the command with its name and key: exactly so many, or at least −n when negative.
    package let arity: Int
    package let keys: Keys
    /// The command may change what the key holds.
    package let isWrite: Bool
    /// The kind of value that it is for, or `generic`.
    package let group: String
    package let summary: String
    let function: Operation.Function

    static func reads(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: Keys = .one,
        _ function: @escaping Operation.Function
    ) -> OperationCommand {
        OperationCommand(
            name: name, arity: arity, keys: keys, isWrite: false, group: group, summary: summary,
            function: function)
    }

    static func writes(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: Keys = .one,
        _ function: @escaping Operation.Function
    ) -> OperationCommand {
        OperationCommand(
            name: name, arity: arity, keys: keys, isWrite: true, group: group, summary: summary,
            function: function)
    }
}
