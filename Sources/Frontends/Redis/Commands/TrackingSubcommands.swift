import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineServices
import GrepvineTransport

/// The subcommands of CLIENT that control client-side caching.
enum TrackingSubcommands {
    private static let maxPrefixes = 256
    private static let maxPrefixLength = 1024

    static func setTracking(
        _ client: RedisConnection, _ arguments: RESPArguments, _ node: Node
    ) throws(CommandFailure) -> CommandReply {
        let request = try Request(arguments)
        if let target = request.redirect { try checkRedirect(from: client, to: target) }
        switch String(argument: arguments[2]).uppercasedKeyword {
        case "ON":
            let tracking = try request.applied(to: client)
            client.state.tracking = tracking
            node.startTracking(client.id, tracking.options)
        case "OFF":
            client.state.tracking = nil
            node.stopTracking(client.id)
        default: throw .syntax
        }
        return .ok
    }

    static func setCaching(_ client: RedisConnection, _ arguments: RESPArguments) -> CommandReply {
        let error: String? =
            switch (
                client.state.tracking?.selection, String(argument: arguments[2]).uppercasedKeyword
            ) {
            case (nil, _):
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with"
                    + " OPTIN or OPTOUT mode enabled"
            case (.optIn?, "YES"), (.optOut?, "NO"): nil
            case (_, "YES"):
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
            case (_, "NO"):
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
            default: CommandFailure.syntax.text
            }
        if let error { return .error(error) }
        client.state.tracking?.isOverridden = true
        return .ok
    }

    /// Implements CLIENT TRACKINGINFO.
    static func describe(_ client: RedisConnection) -> CommandReply {
        let flags = client.state.tracking?.flags ?? ["off"]
        let prefixes = client.state.tracking?.options.prefixes ?? []
        return .fields([
            "flags": .set(flags.map(CommandReply.text)),
            "redirect": .integer(client.state.redirection),
            "prefixes": .array(prefixes.map(CommandReply.bytes)),
        ])
    }

    private static func checkRedirect(
        from client: RedisConnection, to target: UInt64
    ) throws(CommandFailure) {
        // Another user's connection must not receive messages that it has not asked for.
        guard let user = client.commandStats.users[target],
            user == client.caller.name || client.caller.permissions.isUnrestricted
        else { throw .error("ERR The client ID you want redirect to does not exist") }
    }

    /// The options of one call of CLIENT TRACKING.
    private struct Request {
        var redirect: UInt64?
        var prefixes: [[UInt8]] = []
        var flags: Set<String> = []

        init(_ arguments: RESPArguments) throws(CommandFailure) {
            var rest = arguments.dropFirst(3)
            while let word = rest.popFirst() {
                let option = String(argument: word).uppercasedKeyword
                switch option {
                case "BCAST", "OPTIN", "OPTOUT", "NOLOOP": flags.insert(option)
                case "PREFIX" where !rest.isEmpty: prefixes.append(Array(rest.removeFirst()))
                case "REDIRECT" where !rest.isEmpty:
                    guard redirect == nil else {
                        throw .error("ERR A client can only redirect to a single other client")
                    }
                    guard let id = Int64(String(argument: rest.removeFirst())) else {
                        throw .notInteger
                    }
                    redirect = UInt64(clamping: id)
                default: throw .syntax
                }
            }
        }

        /// Returns the client's state after tracking is turned on. Prefixes accumulate.
        func applied(to client: RedisConnection) throws(CommandFailure) -> TrackingState {
            let old = client.state.tracking
            let isBroadcast = flags.contains("BCAST")
            let selection: TrackingState.Selection =
                flags.contains("OPTIN") ? .optIn : flags.contains("OPTOUT") ? .optOut : .all
            let advice =
                "before disabling tracking for this client, and then re-enabling it with a"
                + " different mode."
            guard isBroadcast || prefixes.isEmpty else {
                throw .error("ERR PREFIX option requires BCAST mode to be enabled")
            }
            guard old?.options.isBroadcast ?? isBroadcast == isBroadcast else {
                throw .error("ERR You can't switch BCAST mode on/off " + advice)
            }
            guard !isBroadcast || selection == .all else {
                throw .error("ERR OPTIN and OPTOUT are not compatible with BCAST")
            }
            guard !flags.isSuperset(of: ["OPTIN", "OPTOUT"]) else {
                throw .error("ERR You can't specify both OPTIN mode and OPTOUT mode")
            }
            if let old, old.selection != .all, selection != .all, old.selection != selection {
                throw .error("ERR You can't switch OPTIN/OPTOUT mode " + advice)
            }
            guard redirect != nil || client.state.version == .three else {
                throw .error(
                    "ERR CLIENT TRACKING ON without REDIRECT requires RESP3; send HELLO 3 first")
            }
            var tracking = TrackingState(selection: selection, for: client.caller)
            tracking.options.redirect = redirect
            tracking.options.skipsOwnWrites = flags.contains("NOLOOP")
            if isBroadcast {
                tracking.options.prefixes = try addingPrefixes(to: old?.options.prefixes ?? [])
                tracking.footprint = tracking.options.prefixes.reduce(0) { $0 + $1.count + 64 }
            }
            return tracking
        }

        private func addingPrefixes(to old: [[UInt8]]) throws(CommandFailure) -> [[UInt8]] {
            guard old.count + prefixes.count <= maxPrefixes,
                prefixes.allSatisfy({ $0.count <= maxPrefixLength })
            else {
                throw .error(
                    "ERR a client can have at most \(maxPrefixes) prefixes of \(maxPrefixLength)"
                        + " bytes")
            }
            for (index, prefix) in prefixes.enumerated() {
                let others = [
                    ("an existing", old[...]), ("another provided", prefixes[(index + 1)...]),
                ]
                for (origin, list) in others {
                    let other = list.first { $0.starts(with: prefix) || prefix.starts(with: $0) }
                    guard let other else { continue }
                    throw .error(
                        "ERR Prefix '\(String(decoding: prefix, as: UTF8.self))' overlaps with"
                            + " \(origin) prefix '\(String(decoding: other, as: UTF8.self))'."
                            + " Prefixes for a single client must not overlap.")
                }
            }
            return Set(old + (prefixes.isEmpty ? [[]] : prefixes)).sorted {
                $0.lexicographicallyPrecedes($1)
            }
        }
    }
}
