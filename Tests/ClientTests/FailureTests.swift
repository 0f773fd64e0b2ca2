import Foundation
import Grepvine
import GrepvineTransport
import Testing

@Suite("Client failure handling", .timeLimit(.minutes(5)))
struct FailureTests {
    /// Returns the failure of the first call that reaches the node. On a busy machine a call can
    /// time out before it is sent.
    private func failureOnceSent(
        by client: GrepvineClient, to node: FakeNode, _ call: () async throws -> Void
    ) async throws -> GrepvineError? {
        while true {
            let failure = await thrown(call)
            // The node reads a connection's requests in order.
            _ = try await client.topology()
            if !node.data.isEmpty { return failure }
        }
    }

    @Test("a read timeout is a definite failure")
    func readTimeout() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            _ = try await client.topology()
            let failure = await thrown {
                try await client.strings.with(timeout: .seconds(1)).get("k")
            }
            #expect(failure?.code == .timedOut)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains("1.0 seconds") == true)
            #expect(failure?.localizedDescription == failure?.description)
        }
    }

    @Test("a write timeout is an indefinite failure: the write may have been applied")
    func writeTimeout() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            _ = try await client.topology()
            let failure = try await failureOnceSent(by: client, to: cluster.nodes[0]) {
                _ = try await client.strings.with(timeout: .seconds(1)).delete("k")
            }
            #expect(failure?.code == .timedOut)
            #expect(failure?.isDefinite == false)
        }
    }

    @Test("a request carries a deadline slightly shorter than the client's timeout")
    func deadlineOnTheWire() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            try await client.strings.with(timeout: .seconds(20)).set("k", "v")
        }
        let deadline = cluster.nodes[0].data[0].header.deadline
        #expect((10_000...19_950).contains(deadline))
    }

    @Test("a reply that arrives after its deadline does not affect other calls")
    func lateReply() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            _ = try await client.topology()
            _ = try await failureOnceSent(by: client, to: cluster.nodes[0]) {
                _ = try await client.strings.with(timeout: .seconds(1)).get("slow")
            }
            async let quick = client.strings.get("quick")
            let exchanges = await cluster.nodes[0].data(2)
            cluster.nodes[0].reply(exchanges[0], .entry(FakeCluster.entry("slow")))
            cluster.nodes[0].reply(exchanges[1], .entry(FakeCluster.entry("quick")))
            let text = try await quick
            #expect(text == "quick")
        }
        #expect(cluster.nodes[0].hellos.all.count == 1)
    }

    @Test("cancelling a call ends it immediately and does not affect other calls")
    func cancellation() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let doomed = Task {
                await throwsCancellation { try await client.strings.set("doomed", "v") }
            }
            let first = await cluster.nodes[0].data(1)
            async let other = client.strings.get("other")
            let all = await cluster.nodes[0].data(2)
            doomed.cancel()
            #expect(await doomed.value)
            cluster.nodes[0].reply(first[0], .written(FakeCluster.receipt))
            cluster.nodes[0].reply(all[1], .entry(FakeCluster.entry("alive")))
            let text = try await other
            #expect(text == "alive")
        }
        #expect(cluster.nodes[0].hellos.all.count == 1)
    }

    @Test("a call from an already cancelled task is never sent")
    func cancelledBefore() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            try await client.strings.set("k", "v")
            let task = Task {
                withUnsafeCurrentTask { $0?.cancel() }
                return await throwsCancellation { try await client.strings.set("never", "v") }
            }
            #expect(await task.value)
            try await client.strings.set("k", "w")
        }
        #expect(cluster.nodes[0].data.count == 2)
    }

    @Test("replies may arrive in any order")
    func outOfOrder() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            async let texts = withThrowingTaskGroup(of: Bool.self) { group in
                for index in 0..<20 {
                    group.addTask {
                        try await client.stringsByKey.get(GrepvineKey("\(index)")) == "\(index)"
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            for exchange in await cluster.nodes[0].data(20).reversed() {
                guard case .get(let key, _, _, _) = exchange.request else { continue }
                cluster.nodes[0].reply(exchange, .entry(FakeCluster.entry("\(key)")))
            }
            let all = try await texts
            #expect(all == Array(repeating: true, count: 20))
        }
    }

    @Test("a write whose connection is lost fails as indefinite and is not retried")
    func lostWrite() async throws {
        let cluster = try FakeCluster(2, replicas: 2)
        defer { cluster.stop() }
        cluster.holdData()
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            async let failed = thrown {
                try await client.stringsByKey.set(cluster.key(ownedBy: 0), "v")
            }
            await cluster.nodes[0].data(1)
            cluster.nodes[0].closeConnections()
            let failure = await failed
            #expect(failure?.code == .disconnected)
            #expect(failure?.isDefinite == false)
        }
        #expect(cluster.nodes[1].data.isEmpty)
    }

    @Test("a read whose connection is lost is retried on another owner")
    func lostRead() async throws {
        let cluster = try FakeCluster(2, replicas: 2)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1, replicas: 2)
        cluster.nodes[0].onRequest { $0.isTopology ? .reply(.topology(topology)) : .close }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let text = try await client.stringsByKey.get(cluster.key(ownedBy: 0))
            #expect(text == "n2")
        }
    }

    @Test("the client reconnects after a node closes the connection")
    func reconnects() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            try await client.strings.set("k", "v")
            cluster.nodes[0].closeConnections()
            await cluster.nodes[0].closed.count(1)
            let text = try await client.strings.get("k")
            #expect(text == "n1")
        }
        #expect(cluster.nodes[0].hellos.all.count == 2)
    }

    @Test("a write failure reported by a node reaches the caller unchanged")
    func failureFromNode() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let nodeFailure = GrepvineError(
            .timedOut, "1 of 2 acks", isDefinite: false, version: FakeCluster.version, epoch: 1)
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest {
            .reply($0.isTopology ? .topology(topology) : .failure(nodeFailure))
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let failure = await thrown { try await client.strings.set("k", "v") }
            #expect(failure == nodeFailure)
        }
    }

    @Test("a reply of the wrong type is a failure, not a crash")
    func mismatchedReply() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest { .reply($0.isTopology ? .topology(topology) : .members([])) }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let read = await thrown { try await client.strings.get("k") }
            #expect(read?.code == .badResponse)
            let write = await thrown { try await client.strings.set("k", "v") }
            #expect(write?.isDefinite == false)
        }
    }
}
