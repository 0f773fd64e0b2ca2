import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
package import GrepvineNodeCore
package import GrepvineServices

/// The subcommands of CLIENT.
enum ClientSubcommands {
    static let handler = replying { (client, arguments, node) throws(CommandFailure) in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch (subcommand, arguments.count) {
        case ("ID", 2): return .integer(Int64(clamping: client.id))
        case ("GETNAME", 2): return client.state.name.isEmpty ? .null : .text(client.state.name)
        case ("SETNAME", 3):
            let name = String(argument: arguments[2])
            guard ClientState.isValidName(name) else {
                return .error(ErrorReply.invalidName("Client names"))
            }
            client.state.name = name
            return .ok
        case ("SETINFO", 4): return setInfo(client, arguments)
        case ("INFO", 2): return list(client, ClientFilter(ids: [client.id]), node)
        case ("LIST", 2...): return list(client, try ClientFilter(arguments), node)
        case ("KILL", 3...): return try kill(client, arguments, node)
        case ("GETREDIR", 2): return .integer(client.state.redirection)
        case ("TRACKING", 3...): return try TrackingSubcommands.setTracking(client, arguments, node)
        case ("TRACKINGINFO", 2): return TrackingSubcommands.describe(client)
        case ("REPLY", 3): return try setReplyMode(client, arguments)
        case ("UNBLOCK", 3...4):
            let reason =
                arguments.count == 4 ? String(argument: arguments[3]).uppercasedKeyword : "TIMEOUT"
            guard let target = UInt64(String(argument: arguments[2])),
                ["TIMEOUT", "ERROR"].contains(reason)
            else { throw .syntax }
            return .flag(node.unblock(target, withError: reason == "ERROR"))
        case ("CACHING", 3): return TrackingSubcommands.setCaching(client, arguments)
        case ("NO-TOUCH", 3):
            switch String(argument: arguments[2]).uppercasedKeyword {
            case "ON": node.setNoTouch(true, for: client.id)
            case "OFF": node.setNoTouch(false, for: client.id)
            default: throw .syntax
            }
            return .ok
        case ("NO-EVICT", 3), ("CAPA", 3...): return .ok
        case ("HELP", 2): return .help("CLIENT", help)
        default: return .unknownSubcommand(subcommand, of: "CLIENT")
        }
    }

    private static let help: KeyValuePairs<String, String> = [
        "CACHING (YES|NO)":
            "Turn tracking on or off for the next command, in OPTIN or OPTOUT mode.",
        "GETNAME": "Return the name of the current connection.",
        "ID": "Return the ID of the current connection.",
        "GETREDIR":
            "Return the ID of the client that receives this connection's invalidation"
            + " messages: 0 if not redirected, -1 if tracking is off.",
        "INFO": "Return information about the current connection, in the format of CLIENT LIST.",
        "KILL <ip:port> | ID <id> | ADDR <ip:port> | TYPE <type> | USER <name> | SKIPME <yes|no>":
            "Close the connections that match the address or filters.",
        "LIST [TYPE <type>] [ID <id> [<id> ...]]":
            "Return information about the Redis clients connected to this node.",
        "NO-TOUCH (ON|OFF)": "Control whether eviction ignores the reads of this connection.",
        "REPLY <ON|OFF|SKIP>":
            "Turn replies on or off. SKIP suppresses the reply to the next command.",
        "SETINFO <LIB-NAME|LIB-VER> <value>": "Set the name or version of the client library.",
        "SETNAME <name>": "Set the name of the current connection.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]":
            "Control the invalidation messages for client-side caching.",
        "TRACKINGINFO": "Return the client-side caching settings of the current connection.",
        "UNBLOCK <id> [TIMEOUT|ERROR]":
            "Unblock a client of this node that is blocked in a command such as BLPOP.",
    ]

    private static func setReplyMode(
        _ client: RedisConnection, _ arguments: RESPArguments
    ) throws(CommandFailure) -> CommandReply? {
        switch String(argument: arguments[2]).uppercasedKeyword {
        case "OFF": client.queue.setMode(.off)
        case "SKIP": client.queue.setMode(.skipsNext)
        case "ON":
            client.queue.setMode(.on)
            return .ok
        default: throw .syntax
        }
        return nil
    }

    private static func setInfo(
        _ client: RedisConnection, _ arguments: RESPArguments
    ) -> CommandReply {
        let attribute = String(argument: arguments[2])
        let value = String(argument: arguments[3])
        guard ClientState.isValidName(value) else {
            return .error(ErrorReply.invalidName(attribute))
        }
        switch attribute.uppercasedKeyword {
        case "LIB-NAME": client.state.library.name = value
        case "LIB-VER": client.state.library.version = value
        default:
            return .error("ERR Unrecognized option '\(attribute)'")
        }
        return .ok
    }

    /// Implements CLIENT LIST and CLIENT INFO through an effect, because only the runtime knows the
    /// other connections.
    private static func list(
        _ client: RedisConnection, _ filter: ClientFilter, _ node: Node
    ) -> CommandReply? {
        let number = client.reserveReply(.commandReply)
        node.listClients(filter, number)
        return nil
    }

    /// Implements CLIENT KILL. The `ip:port` form replies OK; the filter form replies with the
    /// number of clients closed.
    private static func kill(
        _ client: RedisConnection, _ arguments: RESPArguments, _ node: Node
    ) throws(CommandFailure) -> CommandReply? {
        var filter = ClientFilter(ids: nil)
        if arguments.count == 3 {
            filter.address = String(argument: arguments[2])
        } else {
            filter = try ClientFilter(
                killing: arguments, by: client.id, users: client.commandStats.users)
        }
        let number = client.reserveReply(arguments.count == 3 ? .clientKill : .commandReply)
        node.disconnectClients(filter, number)
        return nil
    }
}

extension ClientFilter {
    /// Parses the filters of CLIENT KILL. The requesting client is excluded unless SKIPME is `no`.
    init(
        killing arguments: RESPArguments, by requester: UInt64, users: [UInt64: String]
    ) throws(CommandFailure) {
        self.init(ids: nil)
        except = requester
        guard arguments.count % 2 == 0 else { throw .syntax }
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let value = String(decoding: arguments[index + 1].prefix(64), as: UTF8.self)
            switch String(decoding: arguments[index].prefix(8), as: UTF8.self).uppercasedKeyword {
            case "ID":
                guard let id = UInt64(value), id > 0 else {
                    throw .error("ERR client-id should be greater than 0")
                }
                ids = [id].filter { ids?.contains($0) ?? true }
            case "USER":
                let name = String(argument: arguments[index + 1])
                ids = (ids ?? users.keys.sorted()).filter { users[$0] == name }
            case "ADDR": address = value
            case "TYPE": type = try Self.clientType(value)
            case "SKIPME": except = value.lowercasedKeyword == "no" ? nil : requester
            default: throw .syntax
            }
        }
    }

    /// Parses CLIENT LIST [TYPE type] [ID id …].
    init(_ arguments: RESPArguments) throws(CommandFailure) {
        self.init(ids: nil)
        for index in stride(from: 2, to: arguments.count, by: 2) {
            guard index + 1 < arguments.count else { throw .syntax }
            switch String(argument: arguments[index]).uppercasedKeyword {
            case "TYPE":
                type = try Self.clientType(
                    String(decoding: arguments[index + 1].prefix(16), as: UTF8.self))
            case "ID":
                let list = arguments[(index + 1)...]
                ids = list.map { UInt64(String(decoding: $0, as: UTF8.self)) ?? 0 }
                guard ids?.contains(0) == false else { throw .error("ERR Invalid client ID") }
                return
            default: throw .syntax
            }
        }
    }

    private static func clientType(_ name: String) throws(CommandFailure) -> String {
        guard ["normal", "master", "replica", "slave", "pubsub"].contains(name.lowercasedKeyword)
        else { throw .error("ERR Unknown client type '\(name)'") }
        return name.lowercasedKeyword
    }

    package func accepts(_ id: UInt64, _ address: String, _ subscriptions: Subscriptions) -> Bool {
        let actualType = subscriptions.count(of: id) > 0 ? "pubsub" : "normal"
        return type ?? actualType == actualType && ids?.contains(id) ?? true && id != except
            && self.address ?? address == address
    }
}
