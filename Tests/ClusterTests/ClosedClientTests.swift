import GrepvineReports
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Clients that close without reading", .long)
    struct ClosedClients {
        @Test("the commands that have arrived run, except behind a client that is blocked")
        func pipelines() async throws {
            try await ProcessCluster.run(1) { cluster in
                func send(_ commands: [[String]]) throws {
                    let socket = try TCPSocket(port: cluster.plans[0].respPort)
                    try socket.write(commands.flatMap(RedisTestClient.command))
                    socket.close()
                }
                let redis = try cluster.redis(0)
                _ = try redis.call("RPUSH", "full", "a")
                let steps = [
                    ["MULTI"], ["INCR", "blocks"], ["INCR", "other"], ["EXEC"], ["GET", "blocks"],
                    ["EVAL", "redis.call('incr', 'scripts')", "0"], ["INCR", "plain"],
                ]
                try send([["BLPOP", "empty", "0"], ["SET", "dropped", "1"]])
                try send(
                    [["GREP", "a"], ["BLPOP", "full", "0"]]
                        + Array(repeating: steps, count: 100).joined())
                try await eventually("all commands have run") {
                    let counts = try redis.call("MGET", "blocks", "scripts", "plain")
                    return counts.elements?.map(\.text) == ["100", "100", "100"]
                }
                try await eventually("only one connection is left") {
                    try redis.call("CLIENT", "LIST").text?.split(separator: "\n").count == 1
                }
                try #require(try redis.call("EXISTS", "dropped", "full").integer == 0)
            }
        }
    }
}
