import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServer

/// The recordings in Tests/System/formats have no votes and no rebalance in progress, so these tests
/// encode such states as the earlier builds did.
@Suite("The migration of earlier state files")
struct StateMigrationTests {
    enum Layout: CaseIterable { case arrays, arraysWithResets, wireValues, wireValuesWithSecret }

    private static func topology(_ layout: Layout, isMigrated: Bool) throws -> Topology {
        let members = (UInt64(1)...3).map { number in
            Member(
                id: NodeID(high: number, low: 0), name: "n\(number)",
                address: GrepvineAddress(host: "10.0.0.\(number)", port: 7946))
        }
        var settings = ClusterSettings(
            version: 3, values: ["eviction": "s3fifo"], accounts: ["app": "a"], rules: ["61": "r"])
        if isMigrated || layout != .arrays { settings.values["auto-remove-quorum"] = "majority" }
        if !isMigrated { settings.values["witnesses"] = "on" }
        if layout == .wireValuesWithSecret { settings.digestSecret = SipHash.Key(low: 1, high: 2) }
        var draft = TopologyDraft(
            .initial(
                cluster: "c", clusterID: NodeID(high: 8, low: 9), members: members, replicas: 2,
                settings: settings))
        draft.replicas = 3
        draft.replan()
        let planned = draft.build()
        var rebalance = planned.rebalance
        let partition = Partition(number: 7)
        rebalance.moves[partition] = .catchUp
        rebalance.staleOwners[partition] = 1
        rebalance.changedAt = Partition.all.map { UInt64($0.number % 2) }
        if layout != .arrays { rebalance.resets[partition] = HybridTimestamp(rawValue: 99) }
        return try #require(
            Topology(
                cluster: "c", clusterID: planned.clusterID, epoch: planned.epoch, replicas: 3,
                members: planned.members, owners: planned.owners, rebalance: rebalance,
                settings: settings))
    }

    private static func encoded(_ layout: Layout) throws -> [UInt8] {
        let topology = try topology(layout, isMigrated: false)
        guard layout != .wireValuesWithSecret else { return Response.topology(topology).encoded() }
        var writer = MsgpackWriter()
        writer.writeArray(count: 2)
        writer.write(4)
        writer.writeArray(count: layout == .wireValues ? 11 : 10)
        writer.write(topology.cluster)
        writer.write(topology.clusterID)
        writer.write(topology.epoch)
        writer.write(topology.replicas)
        writer.writeArray(count: 3)
        for member in topology.members { writer.write(member) }
        write(topology.owners, to: &writer)
        writer.writeArray(count: 3)
        for member in topology.members { writer.write(member.process) }
        var rebalance = topology.rebalance
        guard layout == .wireValues else {
            try writeArrays(rebalance, to: &writer)
            writeArrays(topology.settings, to: &writer)
            return writer.bytes
        }
        rebalance.changedAt = []
        writer.write(binary: rebalance.wireBytes)
        writer.write(binary: topology.settings.wireBytes.dropLast(16))
        writer.writeArray(count: Partition.count)
        for epoch in topology.rebalance.changedAt { writer.write(epoch) }
        return writer.bytes
    }

    private static func write(_ owners: OwnerTable, to writer: inout MsgpackWriter) {
        writer.write(binary: owners.indexes.flatMap(\.wireBytes))
        writer.write(binary: owners.lengths.flatMap(\.wireBytes))
    }

    private static func writeArrays(_ state: RebalanceState, to writer: inout MsgpackWriter) throws
    {
        writer.writeArray(count: state.resets.isEmpty ? 4 : 5)
        writer.writeArray(count: state.moves.count)
        for (partition, move) in state.moves {
            writer.writeArray(count: 3)
            writer.write(UInt64(partition.number))
            writer.write(move.source)
            writer.write(move.destination)
        }
        writer.writeArray(count: state.changedAt.count)
        for epoch in state.changedAt { writer.write(epoch) }
        let plan = try #require(state.plan)
        writer.writeArray(count: 10)
        write(plan.target, to: &writer)
        write(plan.origin, to: &writer)
        writer.write(plan.originReplicas)
        writer.write(binary: plan.originWeights.flatMap(\.wireBytes))
        writer.write(plan.originCopies)
        writer.write(plan.moveCount)
        writer.write(plan.epoch)
        writer.write(plan.isRollback)
        for map in [state.staleOwners.mapValues { UInt64($0) }, state.resets.mapValues(\.rawValue)]
        where !map.isEmpty {
            writer.writeArray(count: map.count)
            for (partition, number) in map {
                writer.writeArray(count: 2)
                writer.write(UInt64(partition.number))
                writer.write(number)
            }
        }
    }

    private static func writeArrays(_ settings: ClusterSettings, to writer: inout MsgpackWriter) {
        writer.writeArray(count: 4)
        writer.write(settings.version)
        for map in [settings.values, settings.accounts, settings.rules] {
            writer.writeArray(count: map.count)
            for (name, value) in map {
                writer.writeArray(count: 2)
                writer.write(name)
                writer.write(value)
            }
        }
    }

    @Test(
        "each layout keeps its votes, its rebalance and its settings", arguments: Layout.allCases,
        [false, true])
    func migration(_ layout: Layout, hasAccepted: Bool) throws {
        let topology = try Self.topology(layout, isMigrated: true)
        let stored = try Self.encoded(layout)
        let ballot = GrepvineVersion(clock: HybridTimestamp(rawValue: 3), origin: 1)
        var votes = RegisterVotes()
        votes.promised = GrepvineVersion(clock: HybridTimestamp(rawValue: 4), origin: 2)
        if hasAccepted { votes.accepted = .init(ballot: ballot, topology: topology) }
        let accepted: [UInt8] =
            switch (layout, hasAccepted) {
            case (.arrays, true), (.arraysWithResets, true): ballot.wireBytes + stored
            case (.arrays, false), (.arraysWithResets, false): GrepvineVersion.zero.wireBytes
            case (_, true): [1] + ballot.wireBytes + stored.wireBytes
            case (_, false): [0]
            }
        var expected = PersistedNodeState(
            id: topology.members[0].id, bootEpoch: 9, topology: topology)
        expected.votes = votes
        expected.isTopologyVerified = true
        var body = ByteWriter()
        body.write(fields: expected.id, UInt64(9), true, votes.promised.wireBytes + accepted)
        #expect(StateMigration.state(from: body.bytes + stored) == expected)
        #expect(StateMigration.state(from: body.bytes + stored.dropLast()) == nil)
        #expect(StateMigration.state(from: body.bytes + stored + [0]) == nil)
    }
}
