import Glibc
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    /// Checks that a node under attack stays up, serves other clients and bounds its memory.
    @Suite("Hostile clients", .long)
    struct Hostile {
        /// Memory bound for a node with little data, under any of these attacks.
        private static let maxResidentBytes = 400 << 20

        @Test("a client sending one byte a second is disconnected on every port; others are served")
        func oneByteASecond() async throws {
            try await ProcessCluster.run(1, arguments: ["--client-timeout", "2s"]) { cluster in
                let plan = cluster.plans[0]
                let slow = [
                    (plan.respPort, Array("*2\r\n$4\r\nECHO\r\n$20\r\nabcdefghijkl".utf8)),
                    (plan.respPort, Array("PING this is an inline command".utf8)),
                    (plan.port, Array(repeating: UInt8(0), count: 20)),
                    (plan.httpPort, Array("GET /metrics HTTP/1.1\r\nHost: localhost\r\n".utf8)),
                ]
                let redis = try cluster.redis(0)
                var sockets = try slow.map { (try TCPSocket(port: $0.0), $0.1[...]) }
                let clock = ContinuousClock()
                let end = clock.now + .seconds(8)
                while !sockets.isEmpty, clock.now < end {
                    sockets = sockets.compactMap { socket, rest in
                        var rest = rest
                        guard let byte = rest.popFirst(), (try? socket.write([byte])) != nil,
                            !Self.isClosed(socket)
                        else { return nil }
                        return (socket, rest)
                    }
                    let pace = clock.now + .seconds(1)
                    while clock.now < pace, !sockets.isEmpty {
                        try #require(try redis.call("PING") == .simple("PONG"))
                        try await Task.sleep(for: .milliseconds(50))
                    }
                }
                try #require(sockets.isEmpty, "\(sockets.count) of 4 clients were not disconnected")
                let metrics = try cluster.http(0, "/metrics").body
                try #require(Self.metric("connections_disconnected_total", metrics) >= 3)
            }
        }

        @Test("a client that requests gigabytes and never reads is disconnected early (W6)")
        func neverReads() async throws {
            try await ProcessCluster.run(1, arguments: ["--client-timeout", "2s"]) { cluster in
                let redis = try cluster.redis(0)
                let value = String(repeating: "v", count: 4 << 20)
                try #require(try redis.call("SET", "big", value) == .ok)
                let before = try cluster.process(0).residentBytes
                let get = RedisTestClient.command(["GET", "big"])
                let greedy = try TCPSocket(port: cluster.plans[0].respPort, receiveBuffer: 4096)
                try greedy.write(Array(repeating: get, count: 1000).flatMap { $0 })
                try await eventually("the node disconnects the client", within: .seconds(25)) {
                    try #require(try redis.call("PING") == .simple("PONG"))
                    try #require(
                        try cluster.process(0).residentBytes - before < Self.maxResidentBytes)
                    return try Self.wasDisconnected(greedy, cluster)
                }
                // Repeat the attack with a single command.
                let many = try TCPSocket(port: cluster.plans[0].respPort, receiveBuffer: 4096)
                try many.write(
                    RedisTestClient.command(["MGET"] + Array(repeating: "big", count: 500)))
                try await eventually("the node disconnects the MGET client", within: .seconds(25)) {
                    try #require(
                        try cluster.process(0).residentBytes - before < Self.maxResidentBytes)
                    return try Self.wasDisconnected(many, cluster, count: 2)
                }
                try #require(try redis.call("GET", "big").text == value)
            }
        }

        @Test("health checks and RPC still work when Redis clients reach the connection limit (W6)")
        func fullOfClients() async throws {
            try await ProcessCluster.run(1, arguments: ["--max-connections", "5"]) { cluster in
                let idle = try (0..<5).map { _ in try cluster.redis(0) }
                for redis in idle { try #require(try redis.call("PING") == .simple("PONG")) }
                // The extra client gets an error and is disconnected.
                let late = try TCPSocket(port: cluster.plans[0].respPort)
                let reply = String(decoding: try late.readToEnd(), as: UTF8.self)
                #expect(reply == "-ERR max number of clients reached\r\n")
                for _ in 0..<100 { #expect(try cluster.http(0, "/livez").status == 200) }
                let seeds = [GrepvineAddress(host: "127.0.0.1", port: cluster.plans[0].port)]
                try await withGrepvineClient(GrepvineClientConfiguration(seeds: seeds)) { client in
                    try await client.strings.set("k", "v")
                }
                #expect(try idle[0].call("GET", "k").text == "v")
            }
        }

        @Test("a client that reads receives every large reply to a pipeline of small commands")
        func readsSlowly() async throws {
            try await ProcessCluster.run(1) { cluster in
                let redis = try cluster.redis(0)
                let value = String(repeating: "v", count: 1 << 20)
                try #require(try redis.call("SET", "big", value) == .ok)
                let get = RedisTestClient.command(["GET", "big"])
                let inline = Array("PING \"a  b\"\r\n".utf8)
                let flood = (0..<100).flatMap { _ in get + inline }
                try redis.socket.write(flood)
                for _ in 0..<100 {
                    try #require(try redis.reply().text?.utf8.count == 1 << 20)
                    try #require(try redis.reply().text == "a  b")
                }
            }
        }

        @Test("a client that half-closes its connection still gets every reply")
        func halfClosed() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                try #require(try redis.call("SET", "k", "value") == .ok)
                for ending in ["", "QUIT\r\n"] {
                    let socket = try TCPSocket(port: cluster.plans[1].respPort)
                    let commands = String(repeating: "GET k\r\n", count: 50) + ending
                    try socket.write(Array(commands.utf8))
                    if ending.isEmpty { shutdown(socket.descriptor, Int32(SHUT_WR)) }
                    let text = String(decoding: try socket.readToEnd(), as: UTF8.self)
                    let expected =
                        String(repeating: "$5\r\nvalue\r\n", count: 50)
                        + (ending.isEmpty ? "" : "+OK\r\n")
                    try #require(text == expected)
                }
            }
        }

        @Test("a declared length of 4 GiB allocates nothing and closes the connection")
        func hugeLengths() async throws {
            try await ProcessCluster.run(1) { cluster in
                let plan = cluster.plans[0]
                let before = try cluster.process(0).residentBytes
                let frames: [(UInt16, [UInt8])] = [
                    (plan.respPort, Array("*4294967295\r\n$4294967295\r\n".utf8)),
                    (plan.respPort, Array("*2\r\n$4\r\nECHO\r\n$4294967295\r\n".utf8)),
                    (plan.respPort, Array("*-7\r\n*2\r\n$3\r\nGET\r\n$-5\r\n".utf8)),
                    (plan.port, Array(repeating: 0xff, count: 64)),
                    (
                        plan.httpPort,
                        Array("POST / HTTP/1.1\r\nContent-Length: 4294967295\r\n\r\n".utf8)
                    ),
                ]
                for (port, bytes) in frames {
                    for _ in 0..<20 {
                        let socket = try TCPSocket(port: port)
                        try socket.write(bytes)
                        _ = try socket.readToEnd()
                    }
                }
                try #require(try cluster.process(0).residentBytes - before < 32 << 20)
                try #require(try cluster.redis(0).call("PING") == .simple("PONG"))
            }
        }

        @Test("random bytes on every port of every node do not disrupt the cluster")
        func garbage() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                var generator = SystemRandomNumberGenerator()
                for round in 0..<60 {
                    let plan = cluster.plans[round % 3]
                    let count = Int.random(in: 1..<3000, using: &generator)
                    let bytes = (0..<count).map { _ in UInt8.random(in: 0...255, using: &generator)
                    }
                    Datagram.send(Array(bytes.prefix(1400)), to: plan.port)
                    for port in [plan.port, plan.respPort, plan.httpPort] {
                        let socket = try TCPSocket(port: port)
                        // The node may close the connection before the write finishes.
                        try? socket.write(bytes)
                    }
                    try #require(try redis.call("SET", "k", "\(round)") == .ok)
                    try #require(try redis.call("GET", "k").text == "\(round)")
                }
                for index in 0..<3 {
                    try #require(try cluster.process(index).exitCode == nil)
                    try #require(try cluster.http(index, "/readyz").status == 200)
                    try #require(try cluster.process(index).residentBytes < Self.maxResidentBytes)
                }
            }
        }

        @Test("clients that exhaust the connection limit cannot partition the cluster (W6)")
        func connectionFlood() async throws {
            try await ProcessCluster.run(arguments: ["--max-connections", "20"]) { cluster in
                let flood = (0..<60).compactMap { number in
                    let plan = cluster.plans[0]
                    return try? TCPSocket(port: number % 2 == 0 ? plan.respPort : plan.httpPort)
                }
                try #require(flood.count == 60)
                try await cluster.restart(1)
                try await eventually("a write at ALL succeeds through n2") {
                    let redis = try cluster.redis(1)
                    _ = try redis.call("CONSISTENCY", "ALL")
                    return try redis.call("SET", "k", "v") == .ok
                }
                for socket in flood { socket.close() }
                try await eventually("n1 accepts clients again") {
                    try cluster.redis(0).call("GET", "k").text == "v"
                }
            }
        }

        /// Returns whether the peer has closed the connection, without blocking.
        private static func isClosed(_ socket: TCPSocket) -> Bool {
            var reply = [UInt8](repeating: 0, count: 4096)
            var count = 1
            while count > 0 { count = recv(socket.descriptor, &reply, 4096, Int32(MSG_DONTWAIT)) }
            return count == 0 || (count < 0 && errno != EAGAIN)
        }

        /// Returns whether the node has disconnected at least `count` clients and only the test's
        /// own connections remain.
        private static func wasDisconnected(
            _ socket: TCPSocket, _ cluster: ProcessCluster, count: Int = 1
        ) throws -> Bool {
            let metrics = try cluster.http(0, "/metrics").body
            return metric("connections_disconnected_total", metrics) >= count
                && metric("connections", metrics) <= 2
        }

        private static func metric(_ name: String, _ text: String) -> Int {
            let line = text.split(separator: "\n").first { $0.hasPrefix("grepvine_\(name) ") }
            return line.flatMap { Int($0.split(separator: " ")[1]) } ?? -1
        }
    }
}
