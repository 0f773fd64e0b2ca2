import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands for keys of any type: existence, deletion and expiry.
enum GenericCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "touch", -2, "generic", "Returns how many of the given keys exist.",
            keys: KeySpec((1, -1, 1))
        ) {
            DataCommands.read($0, .existingCount, $1, node: &$2, output: $3)
        }
    ]

    /// Handlers, by command name, that replace the default handler of a command in
    /// `AtomicCommand.commands`. They use an ordinary read or write where possible, to avoid a
    /// Paxos round.
    static let directHandlers: [String: RESPCommandSpec.Handler] = [
        "exists": { DataCommands.read($0, .existingCount, $1, node: &$2, output: $3) },
        "type": { DataCommands.read($0, .type, $1, node: &$2, output: $3) },
        "ttl": {
            DataCommands.read($0, .ttl(milliseconds: false), $1, node: &$2, output: $3)
        },
        "pttl": {
            DataCommands.read($0, .ttl(milliseconds: true), $1, node: &$2, output: $3)
        },
        "expiretime": {
            DataCommands.read($0, .expiryTime(milliseconds: false), $1, node: &$2, output: $3)
        },
        "pexpiretime": {
            DataCommands.read($0, .expiryTime(milliseconds: true), $1, node: &$2, output: $3)
        },
        "del": { delete($0, $1, node: &$2, output: $3) },
        "unlink": { delete($0, $1, node: &$2, output: $3) },
    ]

    private static func delete(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) {
        let count = arguments.count - 1
        if DataCommands.writeAtomically(
            client, keyCount: count, arguments, node: &node, output: output)
        {
            return
        }
        client.submit(
            PendingCommand(.delete, .existingCount, requestCount: count), arguments, node: &node,
            output: output)
    }

}
