import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// String commands. `RedisConnection` serves the common forms of GET and SET on its fast path.
enum StringCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.mget) {
            DataCommands.read($0, .values, $1, node: $2, output: $3)
        },
        RESPCommandSpec(.mset) { setPairs($0, $1, node: $2, output: &$3) },
    ]

    static func set(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        guard !SetOptions.needsAtomicCommand(arguments) else {
            return DataCommands.write(client, arguments, node: node, output: output)
        }
        do throws(RESPArgumentError) {
            let options = try SetOptions(arguments, now: node.now.wall)
            client.submit(
                PendingCommand(.set(options), .ok), arguments, node: node,
                output: output)
        } catch {
            client.reply(error: error.text, &output)
        }
    }

    /// Implements SETEX and PSETEX.
    static func set(
        _ client: RedisConnection, expiring format: ExpiryFormat, _ arguments: RESPArguments,
        node: Node, output: inout IOBuffer
    ) {
        let now = node.now.wall
        guard let time = format.time(arguments[2], now: now) else {
            return client.reply(error: RESPArgumentError.notInteger.text, &output)
        }
        guard time > now else {
            let name = String(argument: arguments[0]).lowercasedKeyword
            return client.reply(error: RESPArgumentError.invalidExpiry(of: name).text, &output)
        }
        let options = SetOptions(valueIndex: 3, expiration: .at(time))
        client.submit(
            PendingCommand(.set(options), .ok), arguments, node: node,
            output: output)
    }

    /// Implements MSET.
    private static func setPairs(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        guard arguments.count % 2 == 1 else {
            return client.reply(error: "ERR wrong number of arguments for 'mset' command", &output)
        }
        if let message = validationError(ofPairs: arguments, node) {
            return client.reply(error: message, &output)
        }
        let sets = PendingCommand(.setPair, .ok, requestCount: arguments.count / 2)
        DataCommands.writeKeys(client, sets, arguments, node: node, output: output)
    }

    /// Returns the error for the first invalid key or value, so that MSET can fail before it writes
    /// anything.
    private static func validationError(ofPairs arguments: RESPArguments, _ node: Node)
        -> String?
    {
        for position in stride(from: 1, to: arguments.count, by: 2) {
            if let failure = node.context.failure(ofKey: Array(arguments[position]))
                ?? node.context.sizeFailure(ofValue: arguments[position + 1].count)
            {
                return ErrorReply.text(for: failure)
            }
        }
        return nil
    }
}
