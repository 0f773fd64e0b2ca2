import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Failure of the proposer of atomic commands (C6)", .long)
    struct ProposerFailures {
        @Test("when a node dies, commands sent to other nodes succeed and apply exactly once (C6)")
        func deadProposer() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<2).map { try cluster.redis($0) }
                // Use many keys so that the commands are not batched into one Paxos round.
                let keys = 2000
                for key in 0..<keys { _ = try clients[0].call("RPUSH", "list:\(key)", "job") }
                for redis in clients {
                    var commands: [UInt8] = []
                    for key in 0..<keys {
                        commands += RedisTestClient.command(["INCR", "count:\(key)"])
                        commands += RedisTestClient.command(["LPUSH", "list:\(key)", "new"])
                        commands += RedisTestClient.command(["RPOP", "list:\(key)"])
                    }
                    try redis.socket.write(commands)
                }
                cluster.kill9(2)
                var taken = 0
                for redis in clients {
                    for _ in 0..<keys {
                        try #require(redis.reply().integer != nil)
                        try #require(redis.reply().integer != nil)
                        if try redis.reply() == .bulk(Array("job".utf8)) { taken += 1 }
                    }
                }
                #expect(taken == keys)
                for key in 0..<keys {
                    #expect(try clients[1].call("INCR", "count:\(key)").integer == 3)
                    #expect(try clients[1].call("LLEN", "list:\(key)").integer == 1)
                }
                // The node restarts empty, and some commands are forwarded to it immediately.
                try cluster.start(2)
                let end = ContinuousClock.now + .seconds(3)
                var key = 0
                while ContinuousClock.now < end {
                    let count = try clients[key % 2].call("INCR", "count:\(key % keys)")
                    try #require(count.integer != nil, "\(count)")
                    key += 1
                }
            }
        }

        @Test(
            "while a node is paused, commands sent to others succeed and apply exactly once (C6)"
        )
        func pausedProposer() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<2).map { try cluster.redis($0) }
                let keys = 1000
                for redis in clients {
                    var commands: [UInt8] = []
                    for key in 0..<keys {
                        commands += RedisTestClient.command(["INCR", "c:\(key)"])
                    }
                    try redis.socket.write(commands)
                }
                cluster.pause(2)
                for redis in clients {
                    for _ in 0..<keys {
                        let reply = try redis.reply()
                        try #require(reply.integer != nil, "\(reply)")
                    }
                }
                cluster.resume(2)
                for key in 0..<keys {
                    #expect(try clients[key % 2].call("INCR", "c:\(key)").integer == 3)
                }
            }
        }
    }
}
