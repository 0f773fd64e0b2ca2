import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("One node per core")
struct PerCoreNodesTests {
    private static func nodes(_ argv: [String], count: Int) throws -> [GrepvineServerConfiguration]
    {
        let process = try GrepvineServerConfiguration(ToolRun.values("serve", argv).values)
        return (0..<count).map { PerCoreNodes.configuration(of: $0, in: process, count: count) }
    }

    @Test("dev refuses ranges of ports that overlap")
    func devPorts() throws {
        let values = try ToolRun.values("dev", ["--port", "7378"]).values
        let error = #expect(throws: CommandError.self) { _ = try DevCluster.servers(values) }
        #expect(error?.message.hasSuffix("--port 7378, which overlaps --resp-port 7379") == true)
    }

    @Test("each node gets its own ports, name and directory, and a share of the limits")
    func shares() throws {
        let nodes = try Self.nodes(
            [
                "--name", "a", "--port", "7000", "--http-port", "8000", "--data", "/d",
                "--max-memory", "1g", "--max-connections", "9", "--replace", "old",
                "--client-memory", "160m",
            ], count: 4)
        #expect(nodes.map(\.port) == [7000, 7001, 7002, 7003])
        #expect(nodes.map(\.httpPort) == [8000, 8001, 8002, 8003])
        #expect(nodes.map(\.respPort) == [7379, 7380, 7381, 7382])
        #expect(nodes.map(\.node.name) == ["a-1", "a-2", "a-3", "a-4"])
        #expect(nodes.map(\.node.replaces) == ["old-1", "old-2", "old-3", "old-4"])
        #expect(nodes.map(\.dataDirectory) == ["/d/core-1", "/d/core-2", "/d/core-3", "/d/core-4"])
        #expect(nodes.allSatisfy { $0.node.limits.maxMemory == 256 << 20 })
        #expect(nodes.allSatisfy { $0.node.limits.maxClientMemory == 40 << 20 })
        #expect(nodes.allSatisfy { $0.maxConnections == 3 })
        #expect(Set(nodes.map(\.node.host)).count == 1, "one machine")
        #expect(nodes.allSatisfy { $0.node.process == "a" })
    }

    @Test("a single process forms a cluster of its cores")
    func singleProcess() throws {
        for node in try Self.nodes(["--port", "7000"], count: 2) {
            #expect(node.node.expectedNodes == 2)
            #expect(node.node.replicas == 3, "the cluster may grow later")
            #expect(node.node.seeds.map(\.port) == [7000, 7001])
        }
    }

    @Test(
        "each process holds at most one replica of a key",
        arguments: [(processes: 1, owners: 1), (2, 2), (3, 3), (4, 3)])
    func replicasPerProcess(processes: Int, owners: Int) throws {
        let nodes = try (0..<processes).flatMap { try Self.nodes(["--name", "p\($0)"], count: 2) }
        let members = nodes.map(\.node).enumerated().map { number, node in
            var member = Member(
                id: NodeID(high: 1, low: UInt64(number)), name: node.name,
                address: node.address, host: node.host)
            member.process = node.process
            return member
        }
        let topology = Topology.initial(
            cluster: "c", clusterID: members[0].id, members: members,
            replicas: nodes[0].node.replicas)
        #expect(topology.ownersPerPartition == owners)
        let spread = Partition.all.map { partition in
            Set(topology.ownerIndexes(of: partition).map { topology.members[Int($0)].process })
        }
        #expect(spread.allSatisfy { $0.count == owners })
    }

    @Test("--expect counts processes")
    func severalProcesses() throws {
        let seeds = ["--seeds", "127.0.0.1:7000,10.0.0.2:7000", "--expect", "2", "--port", "7000"]
        for node in try Self.nodes(seeds, count: 4) {
            #expect(node.node.expectedNodes == 8)
            #expect(node.node.replicas == 3)
            #expect(node.node.seeds.count == 5, "the other machine, and four nodes here")
        }
    }

    @Test(
        "settings that cannot be divided among the cores are rejected",
        arguments: [
            (["--port", "7378"], "which overlaps --resp-port 7379"),
            (["--http-port", "65535"], "which exceeds port 65535"),
            (["--max-memory", "30m"], "at least 32m for 2 cores"),
            (["--resp-mode", "proxy"], "requires --resp-mode cluster"),
        ])
    func invalidSettings(_ argv: [String], _ reason: String) async {
        let run = await ToolRun(["serve", "--cores", "2", "--resp-mode", "cluster"] + argv)
        #expect(run.code == .failure)
        #expect(run.errors.contains(reason))
    }
}
