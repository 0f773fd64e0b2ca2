package import GrepvineDistCore

/// What is done to several keys in one step: the commands of a transaction, or a script.
package struct Program: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        /// Each with its name and all of its arguments.
        case commands([[[UInt8]]])
        /// One of them, which answers for itself.
        case command([[UInt8]])
        case script([UInt8], keys: [[UInt8]], arguments: [[UInt8]])
    }

    package private(set) var body: Body
    /// What keys must still hold, `.zero` for nothing; otherwise nothing is done.
    package var watched: [Key: Version] = [:]
    /// The names of all keys that a pattern matches, as far as the program has asked for them.
    package var names: [[UInt8]: [Key]] = [:]
    /// How long to try again while the reply is null, as BLPOP does; nil for once.
    package var patience: Duration?
    /// What the client has selected. Scripts say the names of its keys without the prefix.
    package var database = 0
    /// A script may not change anything (EVAL_RO).
    package var isReadOnly = false

    package init(_ body: Body) { self.body = body }

    /// The command will be tried again in other words.
    package mutating func rephrase(_ command: [[UInt8]]?) {
        if let command, case .command = body { body = .command(command) }
    }
}
