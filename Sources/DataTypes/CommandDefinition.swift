import GrepvineDistCore

/// The definition of an atomic command: its Redis name, its handler, and the metadata that COMMAND
/// reports.
package struct CommandDefinition: Sendable {
    /// Whether a command takes one key or a list of keys.
    package enum Keys: Hashable, Sendable {
        case one
        /// The command is applied to each key separately.
        case multiple

        package var keySpec: KeySpec { KeySpec((1, self == .multiple ? -1 : 1, 1)) }
    }

    package let name: String
    /// The number of arguments, including the command name and key. As in Redis, −n means at least
    /// n.
    package let arity: Int
    package let keys: Keys
    /// Whether the command can modify the key.
    package let isWrite: Bool
    /// The Redis command group, such as `hash` or `generic`.
    package let group: String
    package let summary: String
    let handler: AtomicCommand.Handler

    static func reads(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: Keys = .one,
        _ handler: @escaping AtomicCommand.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            name: name, arity: arity, keys: keys, isWrite: false, group: group, summary: summary,
            handler: handler)
    }

    static func writes(
        _ name: String, _ arity: Int, _ group: String, _ summary: String, keys: Keys = .one,
        _ handler: @escaping AtomicCommand.Handler
    ) -> CommandDefinition {
        CommandDefinition(
            name: name, arity: arity, keys: keys, isWrite: true, group: group, summary: summary,
            handler: handler)
    }
}
