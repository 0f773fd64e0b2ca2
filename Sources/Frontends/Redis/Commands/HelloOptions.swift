import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// The arguments of `HELLO [version [AUTH user password] [SETNAME name]]`.
struct HelloOptions {
    private var version: RESPVersion
    private var name: String
    var credentials: Credentials?

    /// Parses the arguments. Settings that they omit keep their values from `state`.
    init(_ arguments: RESPArguments, _ state: ClientState) throws(CommandFailure) {
        version = state.version
        name = state.name
        guard arguments.count > 1 else { return }
        guard let requested = UInt8(String(argument: arguments[1])).flatMap(RESPVersion.init) else {
            throw .error("NOPROTO unsupported protocol version")
        }
        version = requested
        var index = 2
        while index < arguments.count {
            let option = String(argument: arguments[index])
            switch option.uppercasedKeyword {
            case "SETNAME" where index + 1 < arguments.count:
                name = String(argument: arguments[index + 1])
                guard ClientState.isValidName(name) else {
                    throw .error(ErrorReply.invalidName("Client names"))
                }
                index += 2
            case "AUTH" where index + 2 < arguments.count:
                credentials = Credentials(
                    user: String(argument: arguments[index + 1]),
                    secret: Array(arguments[index + 2]))
                index += 3
            // The word is not repeated, because it may be a misplaced password.
            default:
                throw .error("ERR Syntax error in HELLO option at argument \(index)")
            }
        }
    }

    /// Changes the client's settings and returns the server's properties.
    func apply(to client: RedisConnection, _ node: Node) -> CommandReply {
        client.state.version = version
        client.state.name = name
        let mode = node.configuration.respMode == .cluster ? "cluster" : "standalone"
        return .fields([
            "server": .text("redis"), "version": .text(ServerVersion.redisVersion),
            "proto": .count(Int(version.rawValue)), "id": .integer(Int64(clamping: client.id)),
            "mode": .text(mode), "role": .text("master"), "modules": .array([]),
        ])
    }
}
