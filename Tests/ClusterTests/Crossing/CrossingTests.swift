import TestSupport
import Testing

extension ClusterTests {
    @Suite("Every data type with every feature", .long)
    struct Crossing {
        @Test(
            "a feature leaves values of every type and size as the model predicts",
            arguments: CrossedFeature.all, [1, 3])
        func matchesModel(_ feature: CrossedFeature, nodes: Int) async throws {
            try await ProcessCluster.run(nodes, arguments: feature.flags, starting: false) {
                for node in 0..<nodes {
                    let data = ["--data", "\($0.directory.path)/data\(node)"]
                    if feature.isPersistent { $0.plans[node].arguments += data }
                    try $0.start(node)
                }
                try await $0.waitReady()
                try await Self.run(feature, on: ModelCluster($0, feature: feature.name))
            }
        }

        /// Runs a scenario between the steps that all columns share.
        private static func run(_ feature: CrossedFeature, on cluster: ModelCluster) async throws {
            try await cluster.createSystemRecords()
            try cluster.createGroup("plain")
            try cluster.createGroup("expiring", expiring: true)
            try await feature.scenario(cluster)
            try await cluster.checkSystemRecords(exist: !feature.flushes)
            try await cluster.checkEverything()

            let survivors = cluster.values.filter(\.exists).map(\.key)
            try cluster.modify(survivors)
            for value in cluster.values { try cluster.checkContents(of: value) }
            try cluster.delete(survivors)
            try await cluster.checkMemoryReturns()
        }
    }
}

/// A column of the crossing table.
struct CrossedFeature: Sendable, CustomTestStringConvertible {
    let name: String
    /// Additional flags of `grepvine serve`.
    var flags: [String] = []
    /// Whether each node has a data directory.
    var isPersistent = false
    /// Whether the scenario sends FLUSHALL, which also removes jobs and idempotency keys.
    var flushes = false
    /// Uses the feature and updates the model. The cluster starts with two values of each kind, in
    /// the groups `plain` and `expiring`, and is compared with the model afterwards.
    let scenario: @Sendable (ModelCluster) async throws -> Void

    var testDescription: String { name }
}
