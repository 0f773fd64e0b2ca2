import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("CLIENT KILL", .long)
    struct ClientKill {
        @Test("TYPE pubsub selects the subscribers, and TYPE normal the other clients")
        func byType() async throws {
            try await ProcessCluster.run { cluster in
                let admin = try cluster.redis(0)
                let subscriber = try cluster.redis(0)
                _ = try subscriber.call("SUBSCRIBE", "news")
                let normal = try #require(try admin.call("CLIENT", "LIST", "TYPE", "normal").text)
                try #require(normal.contains("flags=N") && !normal.contains("flags=P"))
                try #require(try admin.call("CLIENT", "KILL", "TYPE", "pubsub").integer == 1)
                try #require(try subscriber.socket.readToEnd().isEmpty)
            }
        }

        @Test("a killed client that is blocked is disconnected and consumes nothing")
        func blockedClient() async throws {
            let commands = [
                ("BLPOP a 0", "RPUSH a job", "LLEN a"),
                ("BLMOVE b c LEFT LEFT 0", "RPUSH b job", "LLEN b"),
                ("BZPOPMIN z 0", "ZADD z 1 job", "ZCARD z"),
                ("XREADGROUP GROUP g me BLOCK 0 STREAMS s >", "XADD s * job 1", "XLEN s"),
            ]
            func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }
            try await ProcessCluster.run { cluster in
                let admin = try cluster.redis(0)
                try #require(try admin.call(words("XGROUP CREATE s g 0 MKSTREAM")) == .ok)
                for (wait, add, count) in commands {
                    let worker = try cluster.redis(0)
                    let id = try #require(try worker.call("CLIENT", "ID").integer)
                    try worker.socket.write(RedisTestClient.command(words(wait)))
                    try await eventually("the worker blocks") {
                        try admin.call("INFO", "clients").text?.contains("blocked_clients:1")
                            == true
                    }
                    try #require(try admin.call("CLIENT", "KILL", "ID", "\(id)").integer == 1)
                    try #require(try worker.socket.readToEnd().isEmpty, "\(wait)")
                    let info = try admin.call("INFO", "clients").text
                    try #require(info?.contains("blocked_clients:0") == true, "\(wait)")
                    _ = try admin.call(words(add))
                    try #require(try admin.call(words(count)).integer == 1, "\(wait)")
                }
            }
        }
    }
}
