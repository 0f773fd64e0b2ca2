import GrepvineNodeCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Randomised runs with Redis clients, direct clients, full memory and failed syncs", .long)
struct FrontendSeedTests {
    /// Returns the first seeds whose plans have the given property and a fixed topology.
    private static func seeds(_ count: Int, where isSuitable: (SimulationPlan) -> Bool) -> [UInt64]
    {
        SeedSearch.first(count) { $0.topologyScript == nil && isSuitable($0) }
    }

    /// Runs the first seed whose plan has the given property, and expects no violation.
    private static func run(where isSuitable: (SimulationPlan) -> Bool) throws -> SimulationReport {
        let seed = try #require(seeds(1, where: isSuitable).first)
        let report = Simulation.run(seed: seed)
        #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
        return report
    }

    /// Whether a planted bug causes a violation that contains `text`, in one of 100 suitable runs.
    private static func finds(
        _ bug: NodeConfiguration.PlantedBug, _ text: String, lastFoundAt known: UInt64,
        where isSuitable: (SimulationPlan) -> Bool
    ) -> Bool {
        SeedSearch.detects(bug, lastFoundAt: known, among: seeds(100, where: isSuitable)) {
            $0.contains(text)
        }
    }

    @Test("Redis clients of a cluster use plain quorums, transactions and chunks")
    func redisClients() {
        let reports = Self.seeds(3) {
            $0.hasRedisClients && $0.nodes >= 3 && $0.allowsOnePhaseRounds
                && $0.evictingMemory == nil
        }.map { Simulation.run(seed: $0) }
        #expect(reports.flatMap(\.violations) == [])
        let coverage = Set(reports.flatMap(\.coverage.keys))
        for name in ["reply without a coordinator", "MULTI", "MSET", "RENAMENX", "FLUSHALL"] {
            #expect(coverage.contains("Redis \(name)"), "\(name)")
        }
        #expect(coverage.count { $0.hasPrefix("add to a chunked") } >= 2)
        #expect(coverage.contains("write sent as a delta"))
    }

    @Test("changes of expiry beside writers lose no element of a collection")
    func expiryChanges() throws {
        let report = try Self.run { $0.changesExpiries && $0.nodes >= 3 }
        #expect(report.coverage["Redis EXPIRE"] != nil && report.coverage["Redis PERSIST"] != nil)
    }

    @Test("Redis clients get their replies in a run in which all rounds prepare")
    func withoutOnePhaseRounds() throws {
        let report = try Self.run { $0.hasRedisClients && $0.nodes > 1 && !$0.allowsOnePhaseRounds }
        #expect(report.coverage["Redis SET"] != nil)
    }

    @Test("a single node that keeps running out of memory loses nothing")
    func fullMemory() throws {
        let report = try Self.run { $0.fullMemory != nil && $0.nodes == 1 }
        #expect(report.coverage["Redis error OOM", default: 0] > 20)
    }

    @Test("a single node whose syncs fail loses no acknowledged write (D1)")
    func failedSyncs() throws {
        let report = try Self.run { $0.hasFailedSyncs && $0.nodes == 1 }
        #expect(report.faults["failed sync", default: 0] > 0)
    }

    @Test("direct clients complete reads and writes, and fall back to a node under faults")
    func directClients() {
        var missing = ["direct read", "direct write", "fallback of a direct write"]
        let seeds = Self.seeds(8) { $0.hasDirectClients && $0.nodes >= 3 }
        for seed in seeds where !missing.isEmpty {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            missing.removeAll { report.coverage[$0] != nil }
        }
        #expect(missing == [])
    }

    @Test("the simulator detects a full node that writes a transaction key by key")
    func findsUnbatchedTransactions() {
        #expect(
            Self.finds(.unbatchedTransactions, "redis:", lastFoundAt: 388) {
                $0.fullMemory != nil && $0.nodes == 1
            })
    }

    @Test("the simulator detects an MSET that writes its keys separately")
    func findsSeparateWrites() {
        #expect(
            Self.finds(.separateWrites, "written together", lastFoundAt: 63) {
                $0.hasRedisClients && $0.nodes >= 3 && $0.evictingMemory == nil
            })
    }

    @Test("the simulator detects a FLUSHDB that lists the keys on one owner (C8)")
    func findsSingleOwnerListings() {
        #expect(
            Self.finds(.singleOwnerListings, "survived FLUSHDB", lastFoundAt: 335) {
                $0.flushesDatabases && $0.nodes >= 3
            })
    }

    @Test("the simulator detects a checkpoint that is written after a failed sync (D1)")
    func findsCheckpointAfterFailedSync() {
        #expect(
            Self.finds(.checkpointAfterFailedSync, "lost write", lastFoundAt: 467) {
                $0.hasFailedSyncs && $0.nodes == 1
            })
    }

    @Test("the simulator detects chunks that outlive their collection")
    func findsLeakedChunks() {
        #expect(
            Self.finds(.leakedChunks, "unreferenced chunk", lastFoundAt: 17) {
                $0.hasRedisClients && $0.nodes == 1
            })
    }
}
