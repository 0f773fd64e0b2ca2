import Grepvine
import GrepvineTransport
import TestSupport
import Testing

@Suite("Routing", .timeLimit(.minutes(5)))
struct RoutingTests {
    @Test("the client uses the second seed when the first is down")
    func secondSeed() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let seeds = [FakeCluster.deadAddress(), cluster.nodes[0].address]
        try await withGrepvineClient(.untimed(seeds: seeds)) { client in
            let text = try await client.strings.get("k")
            #expect(text == "n1")
        }
    }

    @Test("a seed may be a host name")
    func namedSeed() async throws {
        let cluster = try FakeCluster(1, host: "127.0.0.1")
        defer { cluster.stop() }
        let seed = GrepvineAddress(host: "localhost", port: cluster.nodes[0].address.port)
        try await withGrepvineClient(.untimed(seeds: [seed])) { client in
            let text = try await client.strings.get("k")
            #expect(text == "n1")
        }
        // The seed resolved to the member's address, so its connection is reused.
        #expect(cluster.nodes[0].hellos.all.count == 1)
    }

    @Test("a member's host name that resolves to another member is not used")
    func staleName() async throws {
        let cluster = try FakeCluster(2, host: "127.0.0.1")
        defer { cluster.stop() }
        var members = cluster.nodes.map(\.member)
        let stale = GrepvineAddress(host: "localhost", port: members[0].address.port)
        members[1].address = stale
        let topology = try #require(
            Topology(
                cluster: "vines", clusterID: NodeID(high: 9, low: 9), epoch: 1, replicas: 1,
                members: members, ownerTable: Array(repeating: 0, count: Partition.count)))
        cluster.nodes[0].onRequest(FakeCluster.script(cluster.nodes[0], topology))
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[0]])) { client in
            _ = try await client.strings.get("k")
            let failure = await thrown { try await client.members(of: stale) }
            #expect(failure?.message.contains("another member, n1") == true)
        }
    }

    @Test("each key is routed to the owner of its slot")
    func owners() async throws {
        let cluster = try FakeCluster(3)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[2]])) { client in
            for index in 0..<60 {
                let owner = index % 3
                let key = cluster.key(ownedBy: owner, index)
                let text = try await client.stringsByKey.get(key)
                #expect(text == "n\(owner + 1)")
            }
        }
        #expect(cluster.nodes.map { $0.hellos.all.count } == [1, 1, 1])
        #expect(cluster.nodes.map { $0.dataRequests.count } == [20, 20, 20])
    }

    @Test("calls that wait for the topology share one topology request")
    func singleFlight() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            await withTaskGroup { group in
                for index in 0..<50 {
                    group.addTask {
                        await thrown { try await client.strings.get("k\(index)") }
                    }
                }
                for await failure in group { #expect(failure == nil) }
            }
        }
        #expect(cluster.nodes[0].requests.all.filter(\.isTopology).count == 1)
    }

    @Test("in proxy mode all requests go to the proxy and no topology is fetched")
    func proxy() async throws {
        let cluster = try FakeCluster(3)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(proxy: cluster.seeds[1])) { client in
            for owner in 0..<3 {
                let text = try await client.stringsByKey.get(cluster.key(ownedBy: owner))
                #expect(text == "n2")
            }
        }
        #expect(cluster.nodes.map { $0.requests.all.count } == [0, 3, 0])
    }

    @Test("a not-owner reply makes the client refresh the topology")
    func notOwner() async throws {
        let cluster = try FakeCluster(2)
        defer { cluster.stop() }
        let old = cluster.topology(epoch: 1)
        let new = cluster.topology(epoch: 2, shift: 1)
        let key = cluster.key(ownedBy: 0)
        cluster.nodes[0].onRequest { exchange in
            switch exchange.request {
            case .topology: .reply(.topology(exchange.header.epoch < 1 ? old : new))
            default: .reply(.failure(GrepvineError(.notOwner, "moved", isDefinite: true, epoch: 2)))
            }
        }
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[0]])) { client in
            let text = try await client.stringsByKey.get(key)
            #expect(text == "n2")
            try await client.stringsByKey.set(key, "v")
        }
        #expect(cluster.nodes[0].dataRequests.count == 1)
        #expect(cluster.nodes[1].data.map(\.header.epoch) == [2, 2])
    }

    @Test("a read fails over to the next owner when the first is unreachable")
    func nextOwnerRead() async throws {
        let cluster = try FakeCluster(3, replicas: 2)
        defer { cluster.stop() }
        cluster.nodes[0].stop()
        await cluster.nodes[0].waitUntilStopped()
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[2]])) { client in
            let text = try await client.stringsByKey.get(cluster.key(ownedBy: 0))
            #expect(text == "n2")
        }
    }

    @Test("a write that was never sent fails over to the next owner")
    func nextOwnerWrite() async throws {
        let cluster = try FakeCluster(3, replicas: 2)
        defer { cluster.stop() }
        cluster.nodes[0].stop()
        await cluster.nodes[0].waitUntilStopped()
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[2]])) { client in
            try await client.stringsByKey.set(cluster.key(ownedBy: 0), "v")
        }
        #expect(cluster.nodes[1].dataRequests.count == 1)
    }

    @Test("calls fail over to the next owner when a node is not ready")
    func notReady() async throws {
        let cluster = try FakeCluster(2, replicas: 2)
        defer { cluster.stop() }
        cluster.nodes[0].onRequest { _ in
            .reply(.failure(GrepvineError.notApplied(.notReady, "starting")))
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let key = cluster.key(ownedBy: 0)
            let text = try await client.stringsByKey.get(key)
            #expect(text == "n2")
            try await client.stringsByKey.set(key, "v")
        }
    }

    @Test("settings(of:) returns the settings of the given node")
    func settings() async throws {
        let cluster = try FakeCluster(3)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[0]])) { client in
            for node in cluster.nodes {
                let settings = try await client.settings(of: node.address)
                #expect(settings.map(\.value) == [node.name])
            }
        }
    }
}
