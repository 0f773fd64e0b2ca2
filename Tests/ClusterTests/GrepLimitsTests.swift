import Foundation
import Glibc
import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Time and resource limits of grep", .long)
    struct GrepLimits {
        /// Writes `count` documents of `lines` lines each, through the three nodes in turn.
        private static func populate(
            _ cluster: ProcessCluster, _ count: Int, lines: Int
        ) throws {
            for key in 0..<count {
                let text = (0..<lines).map { "a needle \($0) in the hay of \(key)\n" }.joined()
                try cluster.setOnAllOwners("doc:\(key + 100)", text, through: key % 3)
            }
        }

        /// Flags that keep the failure detector from reacting during the test.
        private static let slowGossip = ["--gossip-probe-interval", "60s"]

        private static func metric(
            _ cluster: ProcessCluster, _ index: Int, _ name: String
        ) throws -> Int {
            let lines = try cluster.http(index, "/metrics").body.split(separator: "\n")
            let line = lines.first { $0.hasPrefix("grepvine_\(name) ") }
            return Int(line?.split(separator: " ").last ?? "") ?? -1
        }

        @Test("a grep finishes without a paused owner before that owner is declared dead (G2)")
        func stopped() async throws {
            try await ProcessCluster.run(arguments: Self.slowGossip) { cluster in
                try Self.populate(cluster, 45, lines: 2000)
                let socket = try TCPSocket(
                    port: cluster.plans[0].httpPort, timeout: .seconds(30), receiveBuffer: 4096)
                try socket.write(
                    Array("GET /v1/grep?pattern=needle HTTP/1.0\r\n\r\n".utf8))
                let begun = try #require(try socket.read())
                cluster.pause(1)
                defer { cluster.resume(1) }
                let text = String(decoding: begun + (try socket.readToEnd()), as: UTF8.self)
                let lines = text.split(separator: "\n")
                let last = try #require(lines.last)
                try #require(last.contains("\"complete\":true,\"missing\":[],"), "\(last)")
                try #require(last.contains("\"documents\":45,\"lines\":90000,"), "\(last)")
                try #require(lines.count { $0.contains("\"type\":\"match\"") } == 90_000)
                // A hedged search covered the paused owner's partitions; the grep was not
                // replanned.
                try #require(try Self.metric(cluster, 0, "grep_hedges_total") >= 1)
                try #require(try Self.metric(cluster, 0, "grep_replans_total") == 0)
                // The next grep skips the paused owner.
                let hedges = try Self.metric(cluster, 0, "grep_hedges_total")
                let again = try await Grep.tool([
                    "grep", "-c", "needle", "--server", "\(cluster.plans[0].address)",
                ])
                try #require(again.code == 0)
                try #require(again.output.split(separator: "\n").count == 45)
                try #require(try Self.metric(cluster, 0, "grep_hedges_total") == hedges)
            }
        }

        /// A deliberately slow pattern: the automaton must scan every line to its end.
        private static let slow = "^[a-z]+ [a-z]+ [0-9]+ in (the|hay|of| )+[0-9]*x$"

        @Test("a client disconnect cancels the scan on every owner, for every front end (G3)")
        func clientDisconnect() async throws {
            try await ProcessCluster.run(arguments: ["--grep-index", "off"]) { cluster in
                // On long random lines this pattern has too many states for a DFA, so the scan
                // lasts long enough to be observed. A negated class gets no prefilter.
                let pattern = "[a-m].{900}[^a-m]{40}"
                var random = SeededGenerator(testSeed: 1)
                let letters = (0..<60_000).map { _ in UInt8.random(in: 97...122, using: &random) }
                let text = String(repeating: String(decoding: letters, as: UTF8.self), count: 10)
                for key in 0..<45 {
                    try #require(try cluster.redis(key % 3).call("SET", "doc:\(key)", text) == .ok)
                }
                let plan = cluster.plans[0]
                try await Self.expectCancelled(cluster, "our own") {
                    let client = try ServerProcess(
                        ["grep", pattern, "-c", "--server", "\(plan.address)"],
                        log: cluster.directory.path + "/client.log")
                    return { client.kill9() }
                }
                try await Self.expectCancelled(cluster, "Redis") {
                    let socket = try TCPSocket(port: plan.respPort)
                    try socket.write(Array("GREP \"\(pattern)\" COUNT\r\n".utf8))
                    return { socket.close() }
                }
                try await Self.expectCancelled(cluster, "HTTP") {
                    let socket = try TCPSocket(port: plan.httpPort)
                    let body = "{\"pattern\":\"\(pattern)\",\"count\":true}"
                    try socket.write(
                        Array(
                            ("POST /v1/grep HTTP/1.1\r\nHost: localhost\r\n"
                                + "Content-Length: \(body.utf8.count)\r\n\r\n" + body).utf8))
                    return { socket.close() }
                }
            }
        }

        /// Starts a grep, disconnects its client once the owners are searching, and expects them to
        /// cancel.
        private static func expectCancelled(
            _ cluster: ProcessCluster, _ frontend: String,
            _ begin: () async throws -> () -> Void
        ) async throws {
            // The grep may finish before the client disconnects; retry in that case.
            try await eventually("a scan for \(frontend) is cancelled") {
                let before = try (1...2).map { try metric(cluster, $0, "searches_cancelled_total") }
                let disconnect = try await begin()
                try await eventually("owners search") {
                    try (1...2).allSatisfy { try metric(cluster, $0, "searches") >= 1 }
                }
                disconnect()
                try await eventually("nobody searches") {
                    try (0...2).allSatisfy { try metric(cluster, $0, "searches") == 0 }
                }
                // The search thread reports the cancellation itself.
                try await eventually("the owners count the cancellation", within: .seconds(25)) {
                    try (1...2).allSatisfy {
                        try metric(cluster, $0, "searches_cancelled_total") > before[$0 - 1]
                    }
                }
                return true
            }
        }

        @Test("identical concurrent greps share scans, and each gets the full result (G3)")
        func sharedScans() async throws {
            try await ProcessCluster.run(arguments: ["--grep-index", "off"]) { cluster in
                try Self.populate(cluster, 24, lines: 10_000)
                let servers = cluster.plans.map { "\($0.address)" }
                let complete = try await Grep.tool([
                    "grep", "-c", "needle 7+ ", "--server", servers[0],
                ])
                try #require(complete.output.split(separator: "\n").count == 24)
                try await eventually("a scan is shared") {
                    try await withThrowingTaskGroup(of: String.self) { group in
                        for number in 0..<9 {
                            group.addTask {
                                try await Grep.tool([
                                    "grep", "-c", "needle 7+ ", "--server", servers[number % 3],
                                ]).output
                            }
                        }
                        for try await output in group { try #require(output == complete.output) }
                    }
                    return try (0...2).contains {
                        try Self.metric(cluster, $0, "searches_shared_total") >= 1
                    }
                }
            }
        }

        @Test("a grep that hits a byte limit exits with code 3 and a reason, or a cursor (G3)")
        func budgets() async throws {
            try await ProcessCluster.run { cluster in
                try Self.populate(cluster, 30, lines: 4000)
                let server = ["--server", "\(cluster.plans[0].address)"]
                let cut = try await Grep.tool(
                    ["grep", "-c", "needle", "--max-bytes", "700k"] + server)
                try #require(cut.code == 3)
                try #require(
                    cut.output.contains(
                        "grepvine: incomplete: 1024 partitions not fully searched: a node reached"
                            + " its scan limit (--max-bytes), or one document's hits exceed the"
                            + " reply size limit: 0-1023"),
                    "\(cut.output)")
                let less = try await Grep.tool(
                    ["grep", "-c", "needle", "--max-bytes", "200k"] + server)
                try #require(less.code == 3)
                try #require(less.output.count < cut.output.count)
                var keys: [String] = []
                var cursor: [String] = []
                repeat {
                    let page = try await Grep.tool(
                        ["grep", "-l", "needle", "--prefix", "doc:10", "--max-reply-bytes", "300"]
                            + server + cursor)
                    keys += page.output.split(separator: "\n").filter { $0.hasPrefix("doc:") }
                        .map(String.init)
                    let next = page.output.split(separator: "continue with --cursor ").dropFirst()
                        .last
                    cursor = next.map { ["--cursor", $0.trimmingCharacters(in: .newlines)] } ?? []
                } while !cursor.isEmpty && keys.count < 20
                try #require(keys == (100..<110).map { "doc:\($0)" })
            }
            try await ProcessCluster.run(1, arguments: ["--grep-max-bytes", "100k"]) { cluster in
                let redis = try cluster.redis(0)
                for key in 0..<9 {
                    let text = String(repeating: "a needle in the hay\n", count: 2000)
                    try #require(try redis.call("SET", "doc:\(key)", text) == .ok)
                }
                let arguments = ["grep", "-l", "needle", "--server", "\(cluster.plans[0].address)"]
                let run = try await Grep.tool(arguments + ["--max-bytes", "1g"])
                try #require(run.code == 3 && run.output.contains("(--max-bytes)"))
                let text = try cluster.http(0, "/metrics").body
                try #require(
                    text.contains("\ngrepvine_grep_incomplete_total{reason=\"bytes\"} 1\n"))
            }
        }

        @Test("greps beyond the concurrency limit are rejected as overloaded (W6)")
        func tooManyGreps() async throws {
            try await ProcessCluster.run(1, arguments: ["--grep-max-concurrent", "1"]) { cluster in
                let text = String(repeating: "a needle in the hay\n", count: 100_000)
                for key in 0..<4 {
                    try #require(try cluster.redis(0).call("SET", "big:\(key)", text) == .ok)
                }
                let socket = try TCPSocket(
                    port: cluster.plans[0].httpPort, receiveBuffer: 4096)
                try socket.write(Array("GET /v1/grep?pattern=needle HTTP/1.0\r\n\r\n".utf8))
                _ = try #require(try socket.read())
                let arguments = ["grep", "-c", "needle", "--server", "\(cluster.plans[0].address)"]
                let refused = try await Grep.tool(arguments)
                try #require(refused.code == 2)
                try #require(
                    refused.output.contains(
                        "overloaded: too many concurrent greps on this node, the limit is 1 "))
                socket.close()
                try await eventually("the node accepts greps again") {
                    try await Grep.tool(arguments).code == 0
                }
            }
        }
    }
}
