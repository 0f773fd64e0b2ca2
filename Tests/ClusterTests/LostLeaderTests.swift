import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("When the node that leads operations is lost (C6)")
    struct LostLeaders {
        @Test("clients of other nodes get all answers when a node dies, and each counts once (C6)")
        func deadLeader() async throws {
            try await ProcessCluster.run { cluster in
                let faces = try (0..<2).map { try cluster.redis($0) }
                // As many keys as there are commands, so that each is an operation of its own.
                let keys = 2000
                for key in 0..<keys { _ = try faces[0].call("RPUSH", "list:\(key)", "job") }
                for face in faces {
                    var commands: [UInt8] = []
                    for key in 0..<keys {
                        commands += RedisTestClient.command(["INCR", "count:\(key)"])
                        commands += RedisTestClient.command(["LPUSH", "list:\(key)", "new"])
                        commands += RedisTestClient.command(["RPOP", "list:\(key)"])
                    }
                    try face.socket.write(commands)
                }
                cluster.kill9(2)
                var taken = 0
                for face in faces {
                    for _ in 0..<keys {
                        try #require(face.reply().integer != nil)
                        try #require(face.reply().integer != nil)
                        if try face.reply() == .bulk(Array("job".utf8)) { taken += 1 }
                    }
                }
                #expect(taken == keys)
                for key in 0..<keys {
                    #expect(try faces[1].call("INCR", "count:\(key)").integer == 3)
                    #expect(try faces[1].call("LLEN", "list:\(key)").integer == 1)
                }
                // It comes back with nothing, and some ask it at once.
                try cluster.start(2)
                let end = ContinuousClock.now + .seconds(3)
                var key = 0
                while ContinuousClock.now < end {
                    let count = try faces[key % 2].call("INCR", "count:\(key % keys)")
                    try #require(count.integer != nil, "\(count)")
                    key += 1
                }
            }
        }

        @Test(
            "clients of other nodes get all answers while one stands still, each counts once (C6)"
        )
        func frozenLeader() async throws {
            try await ProcessCluster.run { cluster in
                let faces = try (0..<2).map { try cluster.redis($0) }
                let keys = 1000
                for face in faces {
                    var commands: [UInt8] = []
                    for key in 0..<keys {
                        commands += RedisTestClient.command(["INCR", "c:\(key)"])
                    }
                    try face.socket.write(commands)
                }
                cluster.stop(2)
                for face in faces {
                    for _ in 0..<keys {
                        let reply = try face.reply()
                        try #require(reply.integer != nil, "\(reply)")
                    }
                }
                cluster.cont(2)
                for key in 0..<keys {
                    #expect(try faces[key % 2].call("INCR", "c:\(key)").integer == 3)
                }
            }
        }
    }
}
