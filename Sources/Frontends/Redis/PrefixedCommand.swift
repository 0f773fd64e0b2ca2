import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// A command whose keys were rewritten for the selected database, and which the connection puts
/// back at the front of its input.
struct PrefixedCommand {
    /// The encoded command, until it is moved to the input.
    var encoded: [UInt8]?
    /// Whether the next command already has the database prefix.
    private(set) var isNext = false

    /// Schedules a copy of the command with the database prefix before its keys. Returns false if
    /// the command can run as it is, because it has no keys or already has the prefix.
    mutating func addPrefix(
        of database: Int, to arguments: RESPArguments, _ spec: RESPCommandSpec
    ) -> Bool {
        guard !isNext else {
            isNext = false
            return false
        }
        let copied = arguments.map { Array($0) }
        let positions = spec.definition.prefixedPositions(in: copied)
        guard !positions.isEmpty else { return false }
        var command = IOBuffer(capacity: arguments.reduce(64) { $0 + $1.count + 32 })
        command.appendCommand(DatabaseKeyPrefix.translated(copied, at: positions, to: database))
        (encoded, isNext) = (command.bytes, true)
        return true
    }
}
