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
        "expire": { expire($0, .seconds, $1, node: &$2, output: &$3) },
        "pexpire": { expire($0, .milliseconds, $1, node: &$2, output: &$3) },
        "expireat": { expire($0, .unixSeconds, $1, node: &$2, output: &$3) },
        "pexpireat": { expire($0, .unixMilliseconds, $1, node: &$2, output: &$3) },
        "persist": { persist($0, $1, node: &$2, output: $3) },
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

    /// Implements EXPIRE and its variants. At consistency level ONE the expiry is an ordinary
    /// write; at other levels it is an atomic command.
    private static func expire(
        _ client: RedisCommandContext, _ format: ExpiryFormat, _ arguments: RESPArguments,
        node: inout Node,
        output: inout IOBuffer
    ) {
        guard client.state.writeLevel == .one else {
            return DataCommands.write(client, arguments, node: &node, output: output)
        }
        guard arguments.count == 3 else {
            return client.reply(&output) {
                $0.appendError("ERR Unsupported option \(String(argument: arguments[3]))")
            }
        }
        guard let time = format.time(arguments[2], now: node.now.wall) else {
            return client.reply(&output) {
                $0.appendError(RESPArgumentError.notInteger.text + "; nothing was written")
            }
        }
        client.submit(
            PendingCommand(.expire(.at(time)), .existingCount, requestCount: 1), arguments,
            node: &node, output: output)
    }

    private static func persist(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) {
        guard client.state.writeLevel == .one else {
            return DataCommands.write(client, arguments, node: &node, output: output)
        }
        client.submit(
            PendingCommand(.expire(.never), .persisted, requestCount: 1), arguments, node: &node,
            output: output)
    }
}
