import GrepvineClient
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Greps that name what was seen")
    struct GrepSeen {
        private static let keys = (10..<70).map { "doc:\($0)" }

        /// What an owner misses it learns from nobody by itself.
        private static let forgetful = [
            "--enable-chaos", "--hints-memory", "0", "--repair-interval", "10m",
        ]

        private static func chaos(
            _ cluster: ProcessCluster, _ index: Int, _ words: [String]
        ) async throws {
            let tool = try await Grep.tool(
                ["chaos"] + words + ["--server", "\(cluster.plans[index].address)"])
            try #require(tool.code == 0, "\(tool.output)")
        }

        /// Through the first node; what was written.
        private static func write(
            _ text: String, _ session: Session, _ level: Consistency
        ) async throws -> [GrepQuery.KeyVersion] {
            var seen: [GrepQuery.KeyVersion] = []
            for key in keys {
                let receipt = try await session.set(
                    Key(key), "\(text) needle of \(key)\n", consistency: level)
                seen.append(GrepQuery.KeyVersion(Key(key), receipt.version))
            }
            return seen
        }

        private static func grep(
            _ cluster: ProcessCluster, _ index: Int, naming seen: [GrepQuery.KeyVersion] = []
        ) async throws -> (code: Int32, lines: [Substring]) {
            let named = seen.flatMap { ["--at-least", "\($0.key)=\($0.version)"] }
            let tool = try await Grep.tool(
                ["grep", "-o", "^[a-z]+ needle", "--server", "\(cluster.plans[index].address)"]
                    + named)
            return (tool.code, tool.output.split(separator: "\n"))
        }

        /// The lines of a whole answer.
        private static func found(_ stream: GrepStream) async throws -> [String] {
            var lines: [String] = []
            for try await event in stream {
                switch event {
                case .hit(let hit):
                    lines += hit.lines.map { String(decoding: $0.text, as: UTF8.self) }
                case .summary(let summary): try #require(summary.isComplete)
                }
            }
            return lines
        }

        private static let allNew = keys.map { "\($0):new needle" }

        @Test("pass an owner over that missed a write, on every face (G4)")
        func passedOver() async throws {
            // Nobody is called dead, so nobody notices that somebody was away.
            let quiet = ["--gossip-suspicion-multiplier", "40", "--gossip-probe-interval", "10s"]
            try await ProcessCluster.run(words: Self.forgetful + quiet) { cluster in
                try await withClient(cluster.proxy(0)) { client in
                    _ = try await Self.write("old", client.session(), .all)
                }
                for peer in ["n1", "n2"] {
                    try await Self.chaos(cluster, 2, ["partition", "--peer", peer])
                }
                let seen = try await withClient(cluster.proxy(0)) { client in
                    try await Self.write("new", client.session(), .quorum)
                }
                // The first node knows who missed what. The second one does not.
                try await Self.chaos(cluster, 2, ["heal", "--peer", "n2"])
                let named = try await Self.grep(cluster, 1, naming: seen)
                try #require(named.code == 0 && named.lines == Self.allNew.map { $0[...] })
                try Self.expectNew(cluster, 1, naming: seen)
                try await withClient(cluster.proxy(1)) { client in
                    let session = client.session()
                    var query = GrepQuery("[a-z]+ needle")
                    query.atLeast = seen
                    let allNew = Self.keys.map { "new needle of \($0)" }
                    try #require(try await Self.found(session.grep(query)) == allNew)
                    // What it showed it knows.
                    query.atLeast = []
                    try #require(try await Self.found(session.grep(query)) == allNew)
                }
                // All of that while the third node was behind.
                let plain = try await Self.grep(cluster, 1)
                let old = plain.lines.count { $0.hasSuffix("old needle") }
                try #require(plain.code == 0 && (1..<Self.keys.count).contains(old))
            }
        }

        private static func expectNew(
            _ cluster: ProcessCluster, _ index: Int, naming seen: [GrepQuery.KeyVersion]
        ) throws {
            let words = seen.flatMap { ["ATLEAST", "\($0.key)", "\($0.version)"] }
            let reply = try cluster.redis(index).call(["GREP", "new needle", "FILES"] + words)
            let found = reply.elements?.first?.elements?.compactMap(\.text)
            try #require(found == keys, "\(reply)")
            let parameters = seen.map { "&atleast=\($0.key)%3D\($0.version)" }.joined()
            let body = try cluster.http(
                index, "/v1/grep?pattern=new%20needle&count\(parameters)"
            ).body
            try #require(body.contains("{\"type\":\"summary\",\"complete\":true,"), "\(body)")
            try #require(body.contains("\"documents\":\(keys.count),"), "\(body)")
        }

        @Test("of a session are never behind what it wrote, and say so when they would be (G4)")
        func stale() async throws {
            try await ProcessCluster.run(words: Self.forgetful) { cluster in
                let seen = try await withClient(cluster.proxy(0)) { client in
                    let session = client.session()
                    _ = try await Self.write("old", session, .all)
                    try await Self.chaos(cluster, 2, ["partition"])
                    for index in 0..<3 {
                        try await eventually("n\(index + 1) sees who is left") {
                            try cluster.http(index, "/metrics").body.contains(
                                "grepvine_members{state=\"dead\"} \(index == 2 ? 2 : 1)\n")
                        }
                    }
                    let seen = try await Self.write("new", session, .quorum)
                    let found = try await Self.found(session.grep(GrepQuery("needle")))
                    try #require(found == Self.keys.map { "new needle of \($0)" })
                    return seen
                }
                // The third node, alone, has the old ones. Once it has been alone for a second, it
                // says that it may have missed some.
                let plain = try await Self.grep(cluster, 2)
                try #require([0, 3].contains(plain.code))
                try #require(plain.lines.allSatisfy { $0.hasSuffix(":old needle") })
                let named = try await Self.grep(cluster, 2, naming: seen)
                try #require(named.code == 3 && named.lines.count == 1, "\(named.lines)")
                try #require(named.lines[0].contains("or lack the version given by --at-least: "))
                let metrics = try cluster.http(2, "/metrics").body
                try #require(
                    metrics.contains("\ngrepvine_grep_incomplete_total{reason=\"stale\"} 1\n"))
                try await Self.chaos(cluster, 2, ["heal"])
                try await eventually("the third node has it") {
                    let again = try await Self.grep(cluster, 2, naming: seen)
                    return again.code == 0 && again.lines == Self.allNew.map { $0[...] }
                }
            }
        }
    }
}
