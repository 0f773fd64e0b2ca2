import Grepvine
import GrepvineReports
import TestSupport
import Testing

extension ClusterTests {
    @Suite("A service on the Swift client", .long, .timeLimit(.minutes(10)))
    struct SwiftService {
        private func pause(_ index: Int, of cluster: ProcessCluster) async throws {
            cluster.pause(index)
            try await eventually("the node has stopped") { try cluster.process(index).isStopped }
        }

        @Test("a near cache whose node is paused does not get its old value into a page (C7)")
        func staleNearCache() async throws {
            try await ProcessCluster.run { cluster in
                var configuration = cluster.direct
                configuration.seeds = [cluster.plans[0].address]
                configuration.nearCache = .init(maxStaleness: .seconds(600))
                configuration.computesDuringOutage = false
                try await withGrepvineClient(configuration) { web in
                    // The seed tracks the keys of which it is the first owner.
                    let topology = try await web.topology()
                    let price = try #require(
                        (0..<100).map { "price:\($0)" }.first { key in
                            let owner = topology.owners(of: Partition(of: GrepvineKey(key)))[0]
                            return topology.member(owner)?.name == cluster.plans[0].name
                        })
                    try await eventually("the price is in the near cache") { () -> Bool in
                        _ = try await web.strings.getOrCompute(price) { "old" }
                        let hits = web.nearCacheStatistics?.hits
                        return try await web.strings.get(price) == "old"
                            && web.nearCacheStatistics?.hits != hits
                    }
                    for plan in cluster.plans { _ = try await web.members(of: plan.address) }
                    try await pause(0, of: cluster)
                    try await cluster.waitUntilDeclaredDead(0)
                    try await withGrepvineClient(cluster.proxy(1)) { editor in
                        try await editor.strings.delete(price)
                        try await editor.invalidate(tag: "prices")
                        let policy = GrepvineComputePolicy(tags: ["prices"])
                        let page = try await web.strings.with(policy: policy).getOrCompute("page") {
                            try await web.strings.getOrCompute(price) { "new" }
                        }
                        let shared = try await editor.strings.with(policy: policy).getOrCompute(
                            "page"
                        ) {
                            "new"
                        }
                        #expect(page == "new" && shared == "new")
                    }
                }
            }
        }

        @Test("tags are invalidated just after one of three nodes has hung")
        func invalidationWithHungNode() async throws {
            try await ProcessCluster.run { cluster in
                try await withGrepvineClient(cluster.direct) { client in
                    let tags = (0..<20).map { "tag:\($0)" }
                    func values(else value: Int) async throws -> Set<Int> {
                        let cache = client.keyspace(of: Int.self)
                        var values: Set<Int> = []
                        for tag in tags {
                            let policy = GrepvineComputePolicy(tags: [tag])
                            values.insert(
                                try await cache.with(policy: policy).getOrCompute(tag) { value })
                        }
                        return values
                    }
                    _ = try await values(else: 1)
                    try await pause(0, of: cluster)
                    let calls = tags.map { tag in Task { try await client.invalidate(tag: tag) } }
                    for call in calls { try await call.value }
                    cluster.resume(0)
                    let recomputed = try await values(else: 2)
                    #expect(recomputed == [2])
                }
            }
        }

        @Test("a subscription whose node was declared dead delivers every message or throws (I5)")
        func subscriptionAfterPause() async throws {
            try await ProcessCluster.run { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { reader in
                    let news = try await reader.subscribe(to: ["news"])
                    try await pause(0, of: cluster)
                    try await cluster.waitUntilDeclaredDead(0)
                    try await withGrepvineClient(cluster.proxy(1)) { writer in
                        try await writer.publish("during the pause", to: "news")
                        cluster.resume(0)
                        let publisher = Task {
                            while true {
                                try await writer.publish("after the pause", to: "news")
                                try await Task.sleep(for: .milliseconds(50))
                            }
                        }
                        defer { publisher.cancel() }
                        do {
                            let first = try await news.first { _ in true }
                            #expect(first?.text == "during the pause")
                        } catch let error as GrepvineError {
                            #expect(error.code == .disconnected)
                        }
                    }
                }
            }
        }

        @Test("a lease that is lost while its closure runs is neither definite nor retryable")
        func lostLease() async throws {
            try await ProcessCluster.run(1) { cluster in
                try await withGrepvineClient(cluster.direct) { client in
                    var hasRun: Bool = false
                    var failure: GrepvineError? = nil
                    // A slow machine can lose so short a lease before the closure begins.
                    try await eventually("the closure has run") { () -> Bool in
                        do {
                            try await client.withLease("invoices", ttl: .seconds(1)) { _ in
                                hasRun = true
                                cluster.pause(0)
                                try? await Task.sleep(for: harnessTimeout)
                                cluster.resume(0)
                            }
                        } catch let error as GrepvineError {
                            failure = error
                        }
                        return hasRun
                    }
                    let error = try #require(failure)
                    #expect(error.code == .leaseLost && !error.isDefinite && !error.isRetryable)
                }
            }
        }

        @Test("a tagged value is one key in counts, listings, searches, exports and changes")
        func taggedValueIsOneKey() async throws {
            try await ProcessCluster.run(1) { cluster in
                let keys = Set((0..<50).map { GrepvineKey("users:\($0)") })
                try await withGrepvineClient(cluster.direct) { client in
                    let changed = try await changedKeys(of: client, including: keys) {
                        let users = client.keyspace("users:", of: String.self, id: Int.self)
                        let policy = GrepvineComputePolicy(tags: ["users", "people"])
                        _ = try await users.with(policy: policy).getOrCompute(0) { "ada" }
                        _ = try await users.with(policy: policy).getOrCompute(1..<50) { missing in
                            Dictionary(uniqueKeysWithValues: missing.map { ($0, "bob") })
                        }
                        try await client.invalidate(tag: "others")
                    }
                    var listed: Set<GrepvineKey> = []
                    for try await id in client.bytes.ids() { listed.insert(GrepvineKey(id)) }
                    var byName = GrepQuery("users|people")
                    byName.target = .keys
                    let named = try await hits(of: byName, client)
                    #expect(changed == keys && listed == keys)
                    // A search of names also finds the tags that are valid.
                    let tags = ["users", "people"].map { (name: String) in
                        GrepvineKey([0xfe] + Array("grepvine:tag:\(name)".utf8))
                    }
                    #expect(named == keys.union(tags))
                    let matching = try await hits(of: GrepQuery("ada|[0-9a-f]{4}"), client)
                    #expect(matching == ["users:0"])
                    try await client.invalidate(tag: "people")
                    let remaining = try await hits(of: byName, client)
                    #expect(remaining == [tags[0]])
                }
                #expect(try cluster.redis(0).call("DBSIZE").integer == 50)
                let export = try await ServerProcess.run(
                    ServerProcess.binary, ["export", "--server", "\(cluster.plans[0].address)"])
                let records = export.output.split(separator: "\n").count { $0.first == "{" }
                #expect(export.code == 0 && records == 50)
            }
        }

        private func hits(of query: GrepQuery, _ client: GrepvineClient) async throws
            -> Set<GrepvineKey>
        {
            try await client.bytes.grep(query).hits.reduce(into: []) { $0.insert($1.key) }
        }

        /// Returns the keys in a feed that is open while `work` runs, once it has caught up.
        private func changedKeys(
            of client: GrepvineClient, including expected: Set<GrepvineKey>,
            during work: () async throws -> Void
        ) async throws -> Set<GrepvineKey> {
            var keys: Set<GrepvineKey> = []
            var hasWorked: Bool = false
            for try await event in client.bytes.changes() {
                if case .update(let change) = event { keys.insert(change.key) }
                guard case .checkpoint(_, let isCaughtUp, _) = event else { continue }
                if isCaughtUp, keys.isSuperset(of: expected) { break }
                if !hasWorked { try await work() }
                hasWorked = true
            }
            return keys
        }

        @Test("the error of a script that has written is not definite")
        func scriptError() async throws {
            try await ProcessCluster.run(1) { cluster in
                try await withGrepvineClient(cluster.direct) { client in
                    let script = "redis.call('SET', KEYS[1], 'v') return redis.error_reply('no')"
                    let error = await #expect(throws: GrepvineError.self) {
                        try await client.execute(["EVAL", script, 1, "k"])
                    }
                    let value = try await client.strings.get("k")
                    #expect(error?.isDefinite == false && value == "v")
                }
            }
        }
    }
}
