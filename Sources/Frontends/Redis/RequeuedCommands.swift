import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// Commands that a connection puts back at the front of its input: those that EXEC releases, and
/// those whose keys were rewritten for the selected database.
struct RequeuedCommands {
    /// Encoded commands that run before the rest of the input.
    var commands: [UInt8]?
    /// Number of upcoming commands that belong to a transaction.
    var remaining = 0
    /// Whether each command of the transaction waits for the reply to the previous one.
    private(set) var isInOrder = false
    /// Number of upcoming commands with keys that already have the database prefix.
    private var prefixed = 0

    /// Schedules the `count` commands of a transaction. `prefixed` is the number of them whose keys
    /// already carry the selected database's key prefix; nil in database 0, which has no prefix.
    mutating func begin(_ commands: [UInt8], count: Int, isInOrder: Bool, prefixed: Int?) {
        self.commands = commands
        remaining = count
        self.isInOrder = isInOrder
        if let prefixed { self.prefixed = prefixed }
    }

    /// Schedules a copy of the command with the database prefix before its keys. Returns false if
    /// the command can run as it is, because it has no keys or already has the prefix.
    mutating func addPrefix(
        of database: Int, to arguments: RESPArguments, _ spec: RESPCommandSpec
    ) -> Bool {
        let copied = arguments.map { Array($0) }
        let positions = spec.prefixedPositions(in: copied)
        guard !positions.isEmpty else { return false }
        guard prefixed == 0 else {
            prefixed -= 1
            return false
        }
        var command = IOBuffer(capacity: arguments.reduce(64) { $0 + $1.count + 32 })
        command.appendCommand(DatabaseKeyPrefix.translated(copied, at: positions, to: database))
        (commands, prefixed) = (command.bytes, 1)
        return true
    }
}
