import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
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
            ]
        ) { cluster($0, $1, node: $2, output: &$3) }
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
                .request(request, client.reserveReply(.explanation), deadline: nil), at: node.now)
        }
    ]

    private static let noOp: RESPCommandSpec.Handler = { client, _, _, output in
        client.reply(&output) { $0.appendOK() }
    }

    /// Returns the error that redirects a command in cluster mode: MOVED if another node is the
    /// key's master, CROSSSLOT if the keys span slots. Returns nil if the command can run here.
    ///
    /// - Parameter isQueued: Whether the command is part of a MULTI block. It then gets no MOVED,
    ///   which would abort the block: not all clients can repeat one, and any node can run it.
    static func redirection(
        _ spec: RESPCommandSpec, _ arguments: RESPArguments, isQueued: Bool = false,
        _ node: Node
    ) -> String? {
        guard node.context.configuration.respMode == .cluster, node.context.topology != nil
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
        return isQueued ? nil : node.context.redirection(for: slot, node.replica)
    }

    private static func cluster(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch (subcommand, arguments.count) {
        case ("KEYSLOT", 3):
            let slot = Slot(ofName: arguments[2].bytes)
            client.reply(&output) { $0.appendInteger(Int(slot.number)) }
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
            client.reply(&output) {
                guard arguments.count == 4 else { return $0.appendInteger(keys.count) }
                $0.appendArrayHeader(keys.count)
                for key in keys { $0.appendBulk(key) }
            }
        case ("MYID", 2):
            let id = node.id.redisID
            client.reply(&output) { $0.appendBulk(id) }
        case ("INFO", 2):
            let report = InfoReport.clusterInfo(node)
            client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
        case ("NODES", 2):
            let report = InfoReport.clusterNodes(node, reachedAt: client.localHost)
            client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
        case ("SLOTS", 2):
            let view = RedisClusterView(node, reachedAt: client.localHost)
            let members = node.context.topology?.members ?? []
            client.reply(&output) { append(slotsOf: view, members, &$0) }
        case ("SHARDS", 2):
            let view = RedisClusterView(node, reachedAt: client.localHost)
            let members = node.context.topology?.members ?? []
            client.reply(&output) { append(client, shardsOf: view, members, &$0) }
        case ("REPLICAS", 3), ("SLAVES", 3): client.reply(&output) { $0.appendArrayHeader(0) }
        case ("HELP", 2):
            client.replyWithHelp(
                "CLUSTER",
                [
                    (
                        "COUNTKEYSINSLOT <slot>",
                        "Return the number of keys that this node stores in <slot>."
                    ),
                    (
                        "GETKEYSINSLOT <slot> <count>",
                        "Return up to <count> keys that this node stores in <slot>."
                    ),
                    ("INFO", "Return the state of the cluster and how many slots are served."),
                    ("KEYSLOT <key>", "Return the hash slot of <key>."),
                    ("MYID", "Return the ID of this node."),
                    (
                        "NODES",
                        "Return the cluster's nodes and the slots that each is the master of."
                    ),
                    (
                        "REPLICAS <node-id>",
                        "Return an empty list, because every node is reported as a master."
                    ),
                    ("SHARDS", "Return each master and its slot ranges."),
                    ("SLOTS", "Return each slot range and its master."),
                ], &output)
        default: client.rejectSubcommand("CLUSTER", subcommand, &output)
        }
    }

    /// Returns up to `limit` live keys of one slot and database from the local store.
    private static func keys(
        in slot: Slot, of database: Int, within scope: KeyScope?, limit: Int, _ node: Node
    ) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        guard limit > 0, node.context.reportsKeys(in: slot.partition, node.replica) else {
            return keys
        }
        let now = node.now.wall
        _ = node.replica.store.scan(in: slot.partition) { record in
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

    private static func append(
        slotsOf view: RedisClusterView, _ members: [Member],
        _ output: inout IOBuffer
    ) {
        let served = view.ranges.filter { $0.master != nil }
        output.appendArrayHeader(served.count)
        for range in served {
            guard let master = range.master else { continue }
            output.appendArrayHeader(3)
            output.appendInteger(Int(range.first.number))
            output.appendInteger(Int(range.last.number))
            output.appendArrayHeader(4)
            output.appendBulk(view.endpoints[master].address.host)
            output.appendInteger(Int(view.endpoints[master].respPort))
            output.appendBulk(members[master].id.redisID)
            output.appendArrayHeader(0)
        }
    }

    /// Writes the reply to CLUSTER SHARDS, with one shard per reachable member.
    private static func append(
        _ client: RedisCommandContext, shardsOf view: RedisClusterView, _ members: [Member],
        _ output: inout IOBuffer
    ) {
        let reachable = members.indices.filter { view.endpoints[$0].availability != .unavailable }
        output.appendArrayHeader(reachable.count)
        for index in reachable {
            let ranges = view.ranges(of: index)
            output.appendMapHeader(2, client.state.version)
            output.appendBulk("slots")
            output.appendArrayHeader(ranges.count * 2)
            for range in ranges {
                output.appendInteger(Int(range.first.number))
                output.appendInteger(Int(range.last.number))
            }
            output.appendBulk("nodes")
            output.appendArrayHeader(1)
            output.appendMapHeader(7, client.state.version)
            output.appendBulk("id")
            output.appendBulk(members[index].id.redisID)
            output.appendBulk("port")
            output.appendInteger(Int(view.endpoints[index].respPort))
            let host = view.endpoints[index].address.host
            for (name, value) in [("ip", host), ("endpoint", host), ("role", "master")] {
                output.appendBulk(name)
                output.appendBulk(value)
            }
            output.appendBulk("replication-offset")
            output.appendInteger(0)
            output.appendBulk("health")
            output.appendBulk("online")
        }
    }
}

extension NodeID {
    /// The node ID padded to the 40 hex digits that Redis clients expect.
    var redisID: String { description + "00000000" }
}

extension NodeContext {
    /// Whether INFO and CLUSTER report a partition's keys as this node's. In cluster mode only the
    /// master does so, because clients add up the replies of all nodes.
    func reportsKeys(in partition: Partition, _ replica: LocalReplica) -> Bool {
        guard configuration.respMode == .cluster else {
            return isEstablishedOwner(of: partition)
        }
        return master(of: partition, replica) == id
    }

    /// Returns true if requests for `partition` get a MOVED redirection.
    @inline(__always)
    func redirects(_ partition: Partition, _ replica: LocalReplica) -> Bool {
        guard configuration.respMode == .cluster else { return false }
        return redirectionTarget(for: partition, replica) != nil
    }
}
