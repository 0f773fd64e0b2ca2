import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// String commands. `RedisConnection` serves the common forms of GET and SET on its fast route.
enum StringCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.mget, DataCommands.readingKeys(.values)),
        RESPCommandSpec(.mset, setPairs),
    ]

    static let set = submitting { (client, arguments, node) throws(CommandFailure) in
        guard !SetOptions.needsAtomicCommand(arguments) else {
            return DataCommands.write(client, arguments)
        }
        guard arguments.count > 3 else { return PendingCommand(.set(SetOptions()), .ok) }
        let unit = String(argument: arguments[3]).uppercasedKeyword
        // As in Valkey, the option may be repeated, and only its last argument is read.
        let repeatsUnit = stride(from: 5, to: arguments.count, by: 2).allSatisfy {
            String(argument: arguments[$0]).uppercasedKeyword == unit
        }
        guard expiryUnits.contains(unit), repeatsUnit, arguments.count % 2 == 1 else {
            throw .syntax
        }
        guard let number = Int64(argument: arguments[arguments.count - 1]) else {
            throw .notInteger
        }
        let time = try ExpiryArgument.time(unit, number, node.now.wall, command: "set")
        return PendingCommand(.set(SetOptions(expiration: .at(time))), .ok)
    }

    private static let expiryUnits = ["EX", "PX", "EXAT", "PXAT"]

    static func setWithTTL(unit: String, command: String) -> RESPCommandSpec.Handler {
        submitting { (_, arguments, node) throws(CommandFailure) in
            guard let number = Int64(argument: arguments[2]) else { throw .notInteger }
            let time = try ExpiryArgument.time(unit, number, node.now.wall, command: command)
            return PendingCommand(.set(SetOptions(valueIndex: 3, expiration: .at(time))), .ok)
        }
    }

    /// Implements MSET, which writes nothing if any key or value is invalid.
    private static let setPairs = submitting { (client, arguments, node) throws(CommandFailure) in
        guard arguments.count % 2 == 1 else {
            throw .error("ERR wrong number of arguments for 'mset' command")
        }
        for position in stride(from: 1, to: arguments.count, by: 2) {
            if let failure = node.failure(ofKey: Array(arguments[position]))
                ?? node.sizeFailure(ofValue: arguments[position + 1].count)
            {
                throw .error(ErrorReply.text(for: failure))
            }
        }
        let sets = PendingCommand(.setPair, .ok, requestCount: arguments.count / 2)
        return DataCommands.writeKeys(client, sets, arguments, node)
    }
}
