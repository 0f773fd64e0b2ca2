import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

/// What Redis Cluster clients ask to route by themselves, and the redirections they get.
extension RESPSession {
    /// In cluster mode: MOVED for a key of other owners, CROSSSLOT for keys of several slots.
    func redirection(
        _ spec: RESPCommandSpec, _ arguments: Arguments, _ node: borrowing Node
    ) -> String? {
        guard node.ground.configuration.respMode == .cluster, spec.keys.first > 0,
            let topology = node.ground.topology
        else { return nil }
        let slots = spec.keys.fixed(in: arguments.count).map { Slot(of: arguments[$0].bytes) }
        guard let slot = slots.first else { return nil }
        guard slots.allSatisfy({ $0 == slot }) else {
            return "CROSSSLOT Keys in request don't hash to the same slot"
        }
        // When no owner can be reached, this node says so itself.
        guard !topology.isOwner(node.id, of: slot.partition),
            let owner = node.ground.master(of: slot.partition).flatMap({ topology.member($0) })
        else { return nil }
        let face = node.ground.face(of: owner)
        return "MOVED \(slot.number) \(face.address.host):\(face.respPort)"
    }

    func cluster(_ arguments: Arguments, node: borrowing Node, output: inout IOBuffer) {
        let word = text(arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("KEYSLOT", 3):
            respond(&output) { $0.appendInteger(Int(Slot(of: arguments[2].bytes).number)) }
        case ("COUNTKEYSINSLOT", 3), ("GETKEYSINSLOT", 4):
            guard let number = UInt16(text(arguments[2])), number < Slot.count else {
                return respond(&output) { $0.appendError("ERR Invalid slot") }
            }
            let limit = arguments.count == 4 ? Int(text(arguments[3])) : .max
            guard let limit, limit >= 0 else {
                return respond(&output) { $0.appendError("ERR Invalid number of keys") }
            }
            let keys = Self.keys(in: Slot(number: number), limit: limit, node)
            respond(&output) {
                guard arguments.count == 4 else { return $0.appendInteger(keys.count) }
                $0.appendArrayHeader(keys.count)
                for key in keys { $0.appendBulk(key) }
            }
        case ("MYID", 2):
            let id = node.id.redisID
            respond(&output) { $0.appendBulk(id) }
        case ("INFO", 2):
            let report = NodeReport.clusterInfo(node)
            respond(&output) { $0.appendVerbatim(report, version) }
        case ("NODES", 2):
            let report = NodeReport.clusterNodes(node)
            respond(&output) { $0.appendVerbatim(report, version) }
        case ("SLOTS", 2):
            let view = ClusterView(node)
            let members = node.ground.topology?.members ?? []
            respond(&output) { append(slotsOf: view, members, &$0) }
        case ("SHARDS", 2):
            let view = ClusterView(node)
            let members = node.ground.topology?.members ?? []
            respond(&output) { append(shardsOf: view, members, &$0) }
        case ("REPLICAS", 3), ("SLAVES", 3): respond(&output) { $0.appendArrayHeader(0) }
        case ("HELP", 2):
            help(
                "CLUSTER",
                [
                    ("COUNTKEYSINSLOT <slot>", "How many keys of a slot this node has."),
                    ("GETKEYSINSLOT <slot> <count>", "Some of them."),
                    ("INFO", "Whether all slots are served."),
                    ("KEYSLOT <key>", "The slot of a key."), ("MYID", "The id of this node."),
                    ("NODES", "The members, with the slots that each is the master of."),
                    ("REPLICAS <node-id>", "None: every node is a master."),
                    ("SHARDS", "The masters with their slots."),
                    ("SLOTS", "Ranges of slots with their master."),
                ], &output)
        default:
            respond(&output) {
                $0.appendError(
                    "ERR unknown subcommand or wrong number of arguments for '\(word)'."
                        + " Try CLUSTER HELP.")
            }
        }
    }

    /// Live keys that this node itself stores.
    private static func keys(in slot: Slot, limit: Int, _ node: borrowing Node) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        guard limit > 0 else { return keys }
        let now = node.now.wall
        _ = node.ground.store.scan(in: slot.partition) { record in
            guard record.isLive(at: now), !record.contentType.isHidden,
                Slot(of: record.key.bytes) == slot, keys.count < limit
            else { return keys.count < limit }
            keys.append(Array(record.key))
            return keys.count < limit
        }
        return keys
    }

    private func append(
        slotsOf view: ClusterView, _ members: [Member], _ output: inout IOBuffer
    ) {
        let served = view.ranges.filter { $0.master != nil }
        output.appendArrayHeader(served.count)
        for range in served {
            guard let master = range.master else { continue }
            output.appendArrayHeader(3)
            output.appendInteger(Int(range.first.number))
            output.appendInteger(Int(range.last.number))
            output.appendArrayHeader(4)
            output.appendBulk(view.faces[master].address.host)
            output.appendInteger(Int(view.faces[master].respPort))
            output.appendBulk(members[master].id.redisID)
            output.appendArrayHeader(0)
        }
    }

    /// A shard for each member that is somewhere.
    private func append(
        shardsOf view: ClusterView, _ members: [Member], _ output: inout IOBuffer
    ) {
        let present = members.indices.filter { view.faces[$0].standing != .away }
        output.appendArrayHeader(present.count)
        for index in present {
            let ranges = view.ranges(of: index)
            output.appendMapHeader(2, version)
            output.appendBulk("slots")
            output.appendArrayHeader(ranges.count * 2)
            for range in ranges {
                output.appendInteger(Int(range.first.number))
                output.appendInteger(Int(range.last.number))
            }
            output.appendBulk("nodes")
            output.appendArrayHeader(1)
            output.appendMapHeader(7, version)
            output.appendBulk("id")
            output.appendBulk(members[index].id.redisID)
            output.appendBulk("port")
            output.appendInteger(Int(view.faces[index].respPort))
            let host = view.faces[index].address.host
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
    /// Forty digits, which is what Redis clients expect of a node id.
    var redisID: String { description + "00000000" }
}

extension Node {
    /// Redis clients are told to go to an owner of the partition.
    func redirects(_ partition: Partition) -> Bool {
        ground.configuration.respMode == .cluster && !ground.isOwner(of: partition)
    }
}
