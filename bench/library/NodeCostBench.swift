import Glibc
import Grepvine

/// Measures the CPU time that the nodes spend on tags, sliding reads and misses, and on plain
/// calls. Each round measures every kind of call, so that the rounds can be compared in pairs.
struct NodeCostBench {
    private typealias Call = @Sendable (_ number: Int) async throws -> Void

    private static let rounds = 9
    /// The number of values that the hits read, and of calls for one caller in a round.
    private static let count = 100

    private let seeds: [GrepvineAddress]
    private let callers: Int
    private let clocks: [clockid_t]

    /// - Parameter arguments: The number of concurrent callers, and `PORT:PID` for each node.
    init(_ arguments: [String]) throws {
        let nodes = arguments.dropFirst().map { $0.split(separator: ":") }
        guard let callers = arguments.first.flatMap({ Int($0) }), callers > 0, !nodes.isEmpty else {
            throw LibraryBench.Failure("expected `node-cpu CALLERS PORT:PID…`")
        }
        var seeds: [GrepvineAddress] = []
        self.callers = callers
        clocks = try nodes.map { node in
            var clock = clockid_t()
            guard node.count == 2, let port = UInt16(node[0]), let process = pid_t(node[1]),
                clock_getcpuclockid(process, &clock) == 0
            else { throw LibraryBench.Failure("\(node) is not the port and process of a node") }
            seeds.append(GrepvineAddress(host: "127.0.0.1", port: port))
            return clock
        }
        self.seeds = seeds
    }

    func measure() async throws {
        var configuration = GrepvineClientConfiguration(seeds: seeds)
        configuration.computesDuringOutage = false
        try await withGrepvineClient(configuration) { client in
            let calls = try await calls(client)
            let each = max(Self.count / callers, 10)
            for round in 0..<Self.rounds {
                for (name, call) in round % 2 == 0 ? calls : calls.reversed() {
                    let start = try await settledCPUTime()
                    try await withThrowingDiscardingTaskGroup { group in
                        for caller in 0..<callers {
                            let first = (round * callers + caller) * each
                            group.addTask { for i in first..<first + each { try await call(i) } }
                        }
                    }
                    let time = try await settledCPUTime() - start
                    LibraryBench.report("\(name).\(round)", time / (callers * each))
                }
            }
        }
    }

    private func calls(_ client: GrepvineClient) async throws -> [(String, Call)] {
        let hour = Duration.seconds(3600)
        let value = LibraryBench.value
        func keyspace(_ name: String, tags: [String] = []) -> GrepvineKeyspace<Int, [UInt8]> {
            client.keyspace(
                "\(name)-\(callers):", of: [UInt8].self, id: Int.self,
                policy: .init(expiration: .after(hour), tags: tags))
        }
        func hit(_ name: String, tags: [String] = [], slides: Bool = false) async throws -> (
            String, Call
        ) {
            let values = keyspace(name, tags: tags)
            for id in 0..<Self.count { try await values.set(id, value) }
            let call: Call = { number in
                let id = number % Self.count
                let found = try await slides ? values.get(id, sliding: hour) : values.get(id)
                guard found == value else { throw LibraryBench.Failure("\(name) \(id) is missing") }
            }
            return (name, call)
        }
        func miss(_ name: String, tags: [String] = []) -> (String, Call) {
            let values = keyspace(name, tags: tags)
            return (name, { id in _ = try await values.getOrCompute(id) { value } })
        }
        let written = keyspace("get-and-set")
        let getAndSet: Call = { id in
            if try await written.get(id) == nil { try await written.set(id, value) }
        }
        return try await [
            hit("get"), hit("tagged-hit", tags: ["prices"]), hit("sliding-read", slides: true),
            hit("tagged-sliding-read", tags: ["logins"], slides: true), ("get-and-set", getAndSet),
            miss("miss"), miss("tagged-miss", tags: ["prices"]),
        ]
    }

    /// Returns the CPU time of all nodes, after the work that follows a reply has ended.
    private func settledCPUTime() async throws -> Duration {
        try await Task.sleep(for: .milliseconds(10))
        return try clocks.reduce(.zero) { sum, clock in
            var time = timespec()
            guard clock_gettime(clock, &time) == 0 else {
                throw LibraryBench.Failure("a node has stopped")
            }
            return sum + .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
        }
    }
}
