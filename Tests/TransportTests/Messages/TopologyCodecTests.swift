import GrepvineDistCore
import GrepvineTransport
import Testing

/// The fields of an encoded topology with two members, in which partition 0 moves from the first
/// to the second. A test edits them to make the encoding inconsistent.
private struct TopologyFields {
    static let members = MessageCorpus.topology(members: 2, replicas: 1).members
    static let zeros = [UInt16](repeating: 0, count: Partition.count)
    static let ones = [UInt16](repeating: 1, count: Partition.count)

    var indexes = [0, 1] + Self.zeros.dropFirst()
    var lengths = [2] + Self.ones.dropFirst()
    var processes = ["", ""]
    var partition: UInt16 = 0
    var source: NodeID? = Self.members[0].id
    var destination: NodeID? = Self.members[1].id
    var changedAt = [UInt64](repeating: 5, count: Partition.count)
    var staleOwners: Int?
    var hasPlan = true
    var target = Self.ones
    var targetLengths = Self.ones
    var origin = Self.zeros
    var originReplicas = 1
    var originWeights: [UInt16] = [100, 100]

    private static func packed(_ numbers: [UInt16]) -> [UInt8] {
        numbers.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
    }

    func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.writeArray(count: 11)
        writer.write("vines")
        writer.write(Self.members[0].id)
        for epochOrReplicas in [5, 1] { writer.write(count: epochOrReplicas) }
        writer.writeArray(count: 2)
        for member in Self.members { writer.write(member) }
        for numbers in [indexes, lengths] { writer.write(binary: Self.packed(numbers)) }
        writer.writeArray(count: processes.count)
        for process in processes { writer.write(process) }
        writer.write(binary: rebalanceState)
        var settings = ClusterSettings()
        settings.version = 1
        writer.write(binary: settings.wireBytes)
        writer.writeArray(count: changedAt.count)
        for epoch in changedAt { writer.write(epoch) }
        return writer.bytes
    }

    private var rebalanceState: [UInt8] {
        let moves = [partition: PartitionMove(source: source, destination: destination)]
        let stale: [UInt16: Int] = staleOwners.map { [9: $0] } ?? [:]
        let resets: [UInt16: HybridTimestamp] = [:]
        let fields: [any WireValue] = [moves, [UInt64](), stale, resets, hasPlan]
        let plan: [any WireValue] = [
            target, targetLengths, origin, Self.ones, originReplicas, originWeights, 1, 1024,
            UInt64(4), false,
        ]
        return (hasPlan ? fields + plan : fields).flatMap { $0.wireBytes }
    }
}

@Suite("The encoding of topologies")
struct TopologyCodecTests {
    private static let base = MessageCorpus.topology(members: 4, replicas: 3)

    private static func encode(_ topology: Topology) -> [UInt8] {
        var writer = MsgpackWriter()
        topology.write(to: &writer)
        return writer.bytes
    }

    private static func decode(_ bytes: [UInt8]) throws -> Topology {
        var reader = try MsgpackReader(bytes)
        let topology = try Topology.read(from: &reader)
        try reader.finish()
        return topology
    }

    @Test("processes, settings and moves round-trip and change the digest")
    func roundTrip() throws {
        let partition = Partition(number: 1)
        let move = PartitionMove(source: Self.base.owners(of: partition).first, destination: nil)
        let edits: [(inout TopologyDraft) -> Void] = [
            { $0.members[1].process = "p" }, { $0.settings.version = 3 },
            { $0.settings.values = ["a": "1", "b": ""] }, { $0.replan() },
            { $0.settings.accounts = ["ann": "rules"] },
            { $0.begin(move, of: partition) }, { $0.finishMove(of: partition) }, { $0.rollBack() },
        ]
        var topology = Self.base
        var digests = [Self.base.digest]
        for edit in edits {
            var draft = TopologyDraft(topology)
            edit(&draft)
            topology = draft.build(epoch: topology.epoch)
            let bytes = Self.encode(topology)
            let isEqual = try Self.decode(bytes) == topology
            #expect(bytes.first == 0x9b && isEqual, "edit \(digests.count)")
            digests.append(topology.digest)
        }
        #expect(Set(digests).count == digests.count)
    }

    @Test("a topology whose fields contradict each other is rejected")
    func inconsistent() throws {
        let valid = TopologyFields().encoded()
        #expect(Self.encode(try Self.decode(valid)) == valid)
        let stranger = NodeID(high: 99, low: 99)
        let edits: KeyValuePairs<String, (inout TopologyFields) -> Void> = [
            "an owner that is no member": { $0.indexes[9] = 2 },
            "an owner listed twice": { $0.indexes[0] = 1 },
            "lengths that do not cover the table": { $0.lengths[9] = 2 },
            "a partition without owners": {
                $0.lengths[1023] = 0
                $0.indexes.removeLast()
            },
            "too few process names": { $0.processes = [""] },
            "a move of no partition": { $0.partition = 1024 },
            "a move with a single owner": {
                $0.partition = 1
                $0.destination = nil
            },
            "a move from an owner to itself": { $0.source = $0.destination },
            "as many stale owners as owners": { $0.staleOwners = 1 },
            "a source that is no owner": { $0.source = stranger },
            "a destination that is not last": {
                ($0.source, $0.destination) = ($0.destination, $0.source)
            },
            "a move without a plan": { $0.hasPlan = false },
            "a change in a future epoch": { $0.changedAt[9] = 6 },
            "too few epochs of changes": { $0.changedAt.removeLast() },
            "a target that is no member": { $0.target[9] = 2 },
            "a target without owners": {
                $0.targetLengths[1023] = 0
                $0.target.removeLast()
            },
            "an origin that is no member": { $0.origin[9] = 2 },
            "an origin without replicas": { $0.originReplicas = 0 },
            "too few weights": { $0.originWeights = [100] },
        ]
        for (name, edit) in edits {
            var fields = TopologyFields()
            edit(&fields)
            let isRejected = (try? Self.decode(fields.encoded())) == nil
            #expect(isRejected, "\(name)")
        }
    }
}
