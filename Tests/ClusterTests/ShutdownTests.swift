import Glibc
import GrepvineReports
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Redis clients of a node that shuts down", .long)
    struct Shutdown {
        /// Runs `body` with three nodes that stop without a handover.
        private static func withCluster(_ body: (ProcessCluster) async throws -> Void) async throws
        {
            try await ProcessCluster.run(arguments: ["--leave-timeout", "off"], body)
        }

        /// Sends SIGTERM to the first node, and waits until it is no longer ready.
        private static func beginShutdown(_ cluster: ProcessCluster) async throws {
            try cluster.process(0).signal(SIGTERM)
            try await eventually("n1 is not ready", within: .seconds(10)) { () -> Bool in
                let (status, body) = try cluster.http(0, "/readyz")
                return status == 503 && body.contains("the node is stopping")
            }
        }

        /// Returns whether the end of the stream has already arrived.
        private static func isAtEnd(_ client: RedisTestClient) -> Bool {
            var byte: UInt8 = 0
            return recv(client.socket.descriptor, &byte, 1, Int32(MSG_DONTWAIT)) == 0
        }

        @Test("a node fails /readyz, refuses new clients, and closes each other one with a reply")
        func lastReply() async throws {
            try await Self.withCluster { cluster in
                let idle = try cluster.redis(0)
                let busy = try cluster.redis(0)
                let inBlock = try cluster.redis(0)
                for client in [idle, busy] { try #require(try client.call("SET", "a", "1") == .ok) }
                try #require(try inBlock.call("MULTI") == .ok)
                try await Self.beginShutdown(cluster)
                #expect(throws: HarnessError.self) { try cluster.redis(0) }
                #expect(try inBlock.call("INCR", "b") == .simple("QUEUED"))
                #expect(try busy.call("PING") == .simple("PONG"))
                #expect(try busy.call("INCR", "a").integer == 2)
                #expect(Self.isAtEnd(busy))
                #expect(try inBlock.call("EXEC").elements?.first?.integer == 1)
                #expect(Self.isAtEnd(inBlock))
                #expect(try idle.socket.readToEnd() == [])
                #expect(try await eventually("n1 exits") { try cluster.process(0).exitCode } == 0)
            }
        }

        @Test("a blocked client gets the reply of a timeout, and takes no element")
        func blockedClient() async throws {
            try await Self.withCluster { cluster in
                let client = try cluster.redis(0)
                try client.socket.write(RedisTestClient.command(["BLPOP", "jobs", "0"]))
                try await eventually("the client is blocked") { () -> Bool in
                    let info = try cluster.redis(0).call("INFO", "clients").text
                    return info?.contains("blocked_clients:1") == true
                }
                try cluster.process(0).signal(SIGTERM)
                #expect(try client.socket.readToEnd() == Array("*-1\r\n".utf8))
                #expect(try cluster.redis(1).call("RPUSH", "jobs", "a").integer == 1)
                #expect(try cluster.redis(1).call("LLEN", "jobs").integer == 1)
            }
        }

        @Test("each command of an endless pipeline is either answered or not executed")
        func pipeline() async throws {
            try await Self.withCluster { cluster in
                let client = try cluster.redis(0)
                // The client stays twenty batches ahead, so some commands are always unanswered.
                let batch = (0..<50).flatMap { RedisTestClient.command(["INCR", "n\($0)"]) }
                var answered = 0
                for _ in 0..<20 { try client.socket.write(batch) }
                while let reply = try? client.reply() {
                    try #require(reply.integer == Int64(answered / 50 + 1))
                    answered += 1
                    if answered == 100 { try cluster.process(0).signal(SIGTERM) }
                    if answered % 50 == 0 { try client.socket.write(batch) }
                }
                client.socket.close()
                #expect(try await eventually("n1 exits") { try cluster.process(0).exitCode } == 0)
                let other = try cluster.redis(1)
                let counts = try (0..<50).map { try other.call("INCRBY", "n\($0)", "0").integer }
                #expect(answered >= 1000)
                #expect(counts.compactMap(\.self).reduce(0, +) == Int64(answered))
            }
        }

        @Test("a pipeline that would outlast the shutdown ends with the reply to its last command")
        func longPipeline() async throws {
            try await Self.withCluster { cluster in
                let client = try cluster.redis(0)
                let commands = [["WATCH", "n"], ["MULTI"], ["INCR", "n"], ["EXEC"]]
                let block = commands.flatMap { RedisTestClient.command($0) }
                // The node reads on while the replies to these wait for the client.
                let value = String(repeating: "x", count: 1 << 20)
                try #require(try client.call("SET", "v", value) == .ok)
                for _ in 0..<32 { try client.socket.write(RedisTestClient.command(["GET", "v"])) }
                try client.socket.write(Array(repeatElement(block, count: 200_000).joined()))
                try cluster.process(0).signal(SIGTERM)
                let replies = try client.socket.readToEnd()
                // If the node's exit had ended the stream, the first of these would reset it.
                for _ in 0..<2 { try client.socket.write(block) }
                client.socket.close()
                #expect(try await eventually("n1 exits") { try cluster.process(0).exitCode } == 0)
                let answered = replies.count { $0 == UInt8(ascii: ":") }
                #expect(answered > 0)
                #expect(try cluster.redis(1).call("INCRBY", "n", "0").integer == Int64(answered))
            }
        }
    }
}
