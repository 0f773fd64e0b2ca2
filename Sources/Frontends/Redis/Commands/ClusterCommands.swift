import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// Commands that Redis Cluster clients use for routing, and the redirections that they receive.
enum ClusterCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "cluster", -2, "cluster",
            "Reports the cluster's nodes and hash slots. See CLUSTER HELP.",
            subcommands: [
                Subcommands("countkeysinslot getkeysinslot keyslot", []),
                Subcommands("help info myid nodes shards slots", []),
                Subcommands("replicas slaves", [.admin, .dangerous]),
            ], cluster)
    ]

    /// Connection modes of Redis Cluster, which have no effect here.
    static let modeSpecs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "readonly", 1, "cluster", "Has no effect, because no node is listed as a replica.",
            traits: .fast, categories: .connection, noOp),
        RESPCommandSpec(
            "readwrite", 1, "cluster", "Has no effect, because no node is listed as a replica.",
            traits: .fast, categories: .connection, noOp),
        RESPCommandSpec(
            "asking", 1, "cluster",
            "Has no effect; accepted for compatibility with Redis Cluster clients.", traits: .fast,
            categories: .connection, noOp),
    ]

    /// Commands that Redis does not have.
    static let extensionSpecs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "explain", 2, "grepvine", "Returns the slot, partition, owners and route of a key.",
            categories: [.keyspace, .read], reach: .keyName
        ) {
            client, arguments, node, _ in
            let request = Request.explain(GrepvineKey(Array(arguments[1])))
            node.handle(
                .request(request, client.reserveReply(.commandReply), deadline: nil), at: node.now)
        }
    ]

    private static let noOp = replying { _, _, _ in .ok }

    /// Returns the error that redirects a command in cluster mode: MOVED if another node is the
    /// key's master, CROSSSLOT if the keys span slots. Returns nil if the command can run here.
    ///
    /// - Parameter isQueued: Whether the command is part of a MULTI block. It then gets no MOVED,
    ///   which would abort the block: not all clients can repeat one, and any node can run it.
    static func redirection(
        _ spec: RESPCommandSpec, _ arguments: RESPArguments, isQueued: Bool = false, _ node: Node
    ) -> String? {
        guard node.configuration.respMode == .cluster, node.topology != nil
        else { return nil }
        let hasFixedKeys = spec.keys.first > 0
        let positions =
            hasFixedKeys
            ? Array(spec.keys.fixed(in: arguments.count))
            : spec.keys.all(in: arguments.count) { Array(arguments[$0]) }
        let slots = positions.map { Slot(of: arguments[$0].bytes) }
        guard let slot = slots.first else { return nil }
        guard slots.allSatisfy({ $0 == slot }) else {
            // Commands such as EVAL and XREAD have no single master then, so any node runs them.
            return hasFixedKeys ? "CROSSSLOT Keys in request don't hash to the same slot" : nil
        }
        return isQueued ? nil : node.redirection(for: slot)
    }

    /// The subcommands that describe the nodes and their slots. A client that gets an answer to one
    /// of them spreads its commands over the nodes, even if INFO says `standalone`.
    private static let layoutSubcommands = [
        "INFO", "NODES", "SLOTS", "SHARDS", "REPLICAS", "SLAVES",
    ]

    /// Clients recognise a standalone server by the first sentence, which is that of Redis.
    private static let standaloneError =
        "ERR This instance has cluster support disabled; a cluster client needs nodes that run with"
        + " --resp-mode cluster"

    private static let cluster: RESPCommandSpec.Handler = { client, arguments, node, output in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        guard node.configuration.respMode == .cluster || !layoutSubcommands.contains(subcommand)
        else { return client.reply(error: standaloneError, &output) }
        switch (subcommand, arguments.count) {
        case ("KEYSLOT", 3):
            let slot = Slot(ofName: arguments[2].bytes)
            client.reply(.count(Int(slot.number)), &output)
        case ("COUNTKEYSINSLOT", 3), ("GETKEYSINSLOT", 4):
            guard let number = UInt16(String(argument: arguments[2])), number < Slot.count else {
                return client.reply(error: "ERR Invalid slot", &output)
            }
            let limit = arguments.count == 4 ? Int(String(argument: arguments[3])) : .max
            guard let limit, limit >= 0 else {
                return client.reply(error: "ERR Invalid number of keys", &output)
            }
            let scope = client.scope(of: arguments)
            let keys = Self.keys(
                in: Slot(number: number), of: client.state.database, within: scope, limit: limit,
                node)
            let names = keys.map(CommandReply.bytes)
            client.reply(arguments.count == 4 ? .array(names) : .count(keys.count), &output)
        case ("MYID", 2): client.reply(.text(node.id.redisID), &output)
        case ("INFO", 2):
            let report = InfoReport.clusterInfo(node)
            client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
        case ("NODES", 2):
            let report = InfoReport.clusterNodes(node, reachedAt: client.localAddress?.host)
            client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
        case ("SLOTS", 2), ("SHARDS", 2):
            let view = RedisClusterView(node, reachedAt: client.localAddress?.host)
            let describe = subcommand == "SLOTS" ? slots : shards
            client.reply(.array(describe(view, node.topology?.members ?? [])), &output)
        case ("REPLICAS", 3), ("SLAVES", 3): client.reply(.array([]), &output)
        case ("HELP", 2): client.reply(.help("CLUSTER", help), &output)
        default: client.reply(.unknownSubcommand(subcommand, of: "CLUSTER"), &output)
        }
    }

    private static let help: KeyValuePairs<String, String> = [
        "COUNTKEYSINSLOT <slot>": "Return the number of keys that this node stores in <slot>.",
        "GETKEYSINSLOT <slot> <count>":
            "Return up to <count> keys that this node stores in <slot>.",
        "INFO": "Return the state of the cluster and how many slots are served.",
        "KEYSLOT <key>": "Return the hash slot of <key>.",
        "MYID": "Return the ID of this node.",
        "NODES": "Return the cluster's nodes and the slots that each is the master of.",
        "REPLICAS <node-id>": "Return an empty list, because every node is reported as a master.",
        "SHARDS": "Return each master and its slot ranges.",
        "SLOTS": "Return each slot range and its master.",
    ]

    /// Returns up to `limit` live keys of one slot and database from the local store.
    private static func keys(
        in slot: Slot, of database: Int, within scope: KeyScope?, limit: Int, _ node: Node
    ) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        guard limit > 0 else { return keys }
        let now = node.now.wall
        node.scanReportedRecords(in: slot.partition) { record in
            guard record.isLive(at: now), !record.contentType.isHidden,
                Slot(of: record.key.bytes) == slot, keys.count < limit,
                scope?.contains(record.key.bytes) ?? true,
                let name = DatabaseKeyPrefix.name(of: Array(record.key), in: database)
            else { return keys.count < limit }
            keys.append(name)
            return keys.count < limit
        }
        return keys
    }

    private static func slots(of view: RedisClusterView, _ members: [Member]) -> [CommandReply] {
        view.ranges.compactMap { range in
            guard let master = range.master else { return nil }
            let (address, port, _) = view.endpoints[master]
            let id = members[master].id.redisID
            let node: [CommandReply] = [
                .text(address.host), .count(Int(port)), .text(id), .array([]),
            ]
            return .array(bounds(of: range) + [.array(node)])
        }
    }

    private static func bounds(of range: RedisClusterView.MasterRange) -> [CommandReply] {
        [.count(Int(range.first.number)), .count(Int(range.last.number))]
    }

    /// Returns the elements of the reply to CLUSTER SHARDS, one per reachable member.
    private static func shards(of view: RedisClusterView, _ members: [Member]) -> [CommandReply] {
        members.indices.compactMap { index in
            let (address, port, availability) = view.endpoints[index]
            guard availability != .unavailable else { return nil }
            let node = CommandReply.fields([
                "id": .text(members[index].id.redisID), "port": .count(Int(port)),
                "ip": .text(address.host), "endpoint": .text(address.host), "role": .text("master"),
                "replication-offset": .integer(0), "health": .text("online"),
            ])
            let slots = view.ranges(of: index).flatMap(bounds)
            return .fields(["slots": .array(slots), "nodes": .array([node])])
        }
    }
}

extension NodeID {
    /// The node ID padded to the 40 hex digits that Redis clients expect.
    var redisID: String { description + "00000000" }
}
