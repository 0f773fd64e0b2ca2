import Foundation
import Glibc
import Grepvine
import Testing

/// A test cluster in which each node is a separate process.
final class ProcessCluster {
    /// The name, ports, arguments and environment that a node is started with.
    struct NodePlan {
        var name: String
        var port: UInt16
        var respPort: UInt16
        var httpPort: UInt16
        /// Command-line arguments that follow the name and ports.
        var arguments: [String]
        var environment: [String: String] = [:]

        var address: GrepvineAddress { GrepvineAddress(host: "127.0.0.1", port: port) }

        var commandLine: [String] {
            [
                "serve", "--name", name, "--port", "\(port)", "--resp-port", "\(respPort)",
                "--http-port", "\(httpPort)",
            ] + arguments
        }
    }

    let directory: TemporaryDirectory
    var plans: [NodePlan]
    private(set) var processes: [ServerProcess?]

    private init(_ plans: [NodePlan]) throws {
        directory = try TemporaryDirectory()
        self.plans = plans
        processes = plans.map { _ in nil }
    }

    /// Runs `body` with `count` nodes that have one another as seeds, then kills them.
    static func run(
        _ count: Int = 3, arguments: [String] = [], starting: Bool = true,
        _ body: (ProcessCluster) async throws -> Void
    ) async throws {
        let ports = try LoopbackPort.free(count * 3)
        let seeds = (0..<count).map { "127.0.0.1:\(ports[$0])" }
        let plans = (0..<count).map { index in
            // Each node gets the seeds in a different order.
            let own = (0..<count).map { seeds[($0 + index) % count] }.joined(separator: ",")
            let joining = count > 1 ? ["--seeds", own, "--expect", "\(count)"] : []
            return NodePlan(
                name: "n\(index + 1)", port: ports[index], respPort: ports[count + index],
                httpPort: ports[2 * count + index],
                arguments: joining + ["--gossip-preset", "local"] + arguments)
        }
        let cluster = try ProcessCluster(plans)
        do {
            if starting {
                for index in 0..<count { try cluster.start(index) }
                try await cluster.waitReady()
            }
            try await body(cluster)
        } catch {
            for index in 0..<count {
                print("--- \(cluster.state(of: index)); its log:")
                print(cluster.log(index).suffix(6000))
            }
            for process in cluster.processes { process?.kill9() }
            throw error
        }
        for process in cluster.processes { process?.kill9() }
    }

    func start(_ index: Int) throws {
        precondition(processes[index]?.exitCode != nil || processes[index] == nil)
        let plan = plans[index]
        let process = try ServerProcess(
            plan.commandLine, environment: plan.environment, log: logPath(index))
        processes[index] = process
        try process.watch(as: plan.name)
    }

    func waitReady(_ indices: [Int]? = nil, within limit: Duration = harnessTimeout) async throws {
        for index in indices ?? Array(plans.indices) {
            let plan = plans[index]
            try await process(index).waitReady(plan.name, httpPort: plan.httpPort, within: limit)
        }
    }

    /// Returns the node's exit status, or its answer to `/readyz`, for the report of a failure.
    func state(of index: Int) -> String {
        let plan = plans[index]
        guard let process = processes[index] else { return "\(plan.name) was not started" }
        if let code = process.exitCode { return "\(plan.name) has exited with status \(code)" }
        do {
            let (status, body) = try Self.http(port: plan.httpPort, "/readyz", timeout: .seconds(2))
            return
                "\(plan.name) answers /readyz with \(status) \(body.trimmingCharacters(in: .newlines))"
        } catch {
            return "\(plan.name) is running, but does not answer /readyz (\(error))"
        }
    }

    /// Waits until all other nodes consider a node dead. Their logs cannot show this, because a
    /// stall may have caused an earlier `member-died`.
    func waitUntilDeclaredDead(_ index: Int) async throws {
        let name = plans[index].name
        for peer in plans.indices where peer != index {
            try await eventually("\(plans[peer].name) declares \(name) dead") { () -> Bool in
                let members = try await withGrepvineClient(self.proxy(peer)) {
                    try await $0.memberStatuses()
                }
                return members.contains { $0.name == name && $0.liveness == .dead }
            }
        }
    }

    func kill9(_ index: Int) { processes[index]?.kill9() }

    func pause(_ index: Int) { processes[index]?.signal(SIGSTOP) }

    func resume(_ index: Int) { processes[index]?.signal(SIGCONT) }

    func restart(_ index: Int) async throws {
        kill9(index)
        try start(index)
        try await waitReady([index])
    }

    func log(_ index: Int) -> String {
        (try? String(contentsOfFile: logPath(index), encoding: .utf8)) ?? ""
    }

    func process(_ index: Int) throws -> ServerProcess {
        try #require(processes[index])
    }

    private func logPath(_ index: Int) -> String {
        directory.path + "/\(plans[index].name).log"
    }

    func redis(_ index: Int, timeout: Duration = harnessTimeout) throws -> RedisTestClient {
        try RedisTestClient(port: plans[index].respPort, timeout: timeout)
    }

    /// Writes a value at ALL, so that a grep at ONE finds it on whichever owner it searches.
    func setOnAllOwners(_ key: String, _ value: String, through index: Int) throws {
        let client = try redis(index)
        try #require(try client.call("CONSISTENCY", "ALL") == .ok)
        try #require(try client.call("SET", key, value) == .ok)
    }

    /// Returns the configuration of a client that sends every request to this node.
    func proxy(_ index: Int) -> GrepvineClientConfiguration {
        Self.extendingTimeouts(GrepvineClientConfiguration(proxy: plans[index].address))
    }

    /// The configuration of a client that sends requests directly to the owners.
    var direct: GrepvineClientConfiguration {
        Self.extendingTimeouts(GrepvineClientConfiguration(seeds: plans.map(\.address)))
    }

    private static func extendingTimeouts(_ base: GrepvineClientConfiguration)
        -> GrepvineClientConfiguration
    {
        var configuration = base
        configuration.timeout = harnessTimeout
        configuration.connectTimeout = harnessTimeout
        return configuration
    }

    func http(_ index: Int, _ path: String) throws -> (status: Int, body: String) {
        try Self.http(port: plans[index].httpPort, path)
    }

    static func http(
        port: UInt16, _ path: String, method: String = "GET", header: String? = nil,
        body content: String = "", timeout: Duration = harnessTimeout
    ) throws -> (status: Int, body: String) {
        let socket = try TCPSocket(port: port, timeout: timeout)
        let length = method == "GET" ? nil : "Content-Length: \(content.utf8.count)"
        let head = [
            "\(method) \(path) HTTP/1.1", "Host: localhost", "Connection: close", header, length,
        ]
        let lines = head.compactMap(\.self) + ["", content]
        try socket.write(Array(lines.joined(separator: "\r\n").utf8))
        let text = String(decoding: try socket.readToEnd(), as: UTF8.self)
        let status = text.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        let body = text.split(separator: "\r\n\r\n", maxSplits: 1).dropFirst().first ?? ""
        return (status, String(body))
    }
}
