import Grepvine
import TestSupport
import Testing

extension ClusterTests {
    @Suite("A keyspace against a model of tags and lifetimes", .timeLimit(.minutes(10)))
    struct KeyspaceModelTests {
        private func compare(
            _ client: GrepvineClient, clock: GrepvineTestClock?, seed: UInt64, steps: Int
        ) async throws {
            func run<Value: KeyspaceValue>(_: Value.Type) async throws {
                var run = KeyspaceModelRun<Value>(client, clock: clock, seed: seed, name: "model")
                try await run.run(steps: steps)
            }
            try await run(Int.self)
            try await run(String.self)
            try await run(ModelDocument.self)
        }

        @Test("the in-memory client follows the model while its clock advances")
        func inMemory() async throws {
            let clock = GrepvineTestClock()
            try await compare(.inMemory(clock: clock), clock: clock, seed: 2, steps: 150)
        }

        @Test("three nodes follow the model, also while one of them hangs", .long)
        func nodes() async throws {
            try await ProcessCluster.run { cluster in
                var configuration = cluster.direct
                configuration.computesDuringOutage = false
                try await withGrepvineClient(configuration) { client in
                    try await compare(client, clock: nil, seed: 3, steps: 50)
                }
                configuration.timeout = .seconds(5)
                try await withGrepvineClient(configuration) { client in
                    try await compare(client, besideHungNodeOf: cluster)
                }
            }
        }

        /// A call that the node had received may fail with an unknown outcome. The test then starts
        /// again with other keys.
        private func compare(_ client: GrepvineClient, besideHungNodeOf cluster: ProcessCluster)
            async throws
        {
            for seed in UInt64(4)...8 {
                var run = KeyspaceModelRun<Int>(client, clock: nil, seed: seed, name: "hung")
                do {
                    try await run.run(steps: 20)
                    cluster.pause(0)
                    try await eventually("the node has stopped") {
                        try cluster.process(0).isStopped
                    }
                    try await run.run(steps: 80)
                } catch let failure as GrepvineError where failure.isRetryable {
                    continue
                }
                cluster.resume(0)
                try await cluster.waitReady()
                return try await run.checkThatNothingIsRevived()
            }
            Issue.record("calls failed in each of five runs")
        }
    }
}
