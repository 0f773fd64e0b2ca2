import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Grep with a stale owner: minimum versions and QUORUM", .long)
    struct GrepMinVersions {
        private static let keys = (10..<70).map { "doc:\($0)" }

        /// Flags that disable hints and postpone anti-entropy, so that an owner stays stale.
        private static let withoutRepair = [
            "--enable-chaos", "--hints-memory", "0", "--repair-interval", "10m",
        ]

        private static func chaos(
            _ cluster: ProcessCluster, _ index: Int, _ arguments: [String]
        ) async throws {
            let tool = try await Grep.tool(
                ["chaos"] + arguments + ["--server", "\(cluster.plans[index].address)"])
            try #require(tool.code == 0, "\(tool.output)")
        }

        /// Reconnects n3 to n2, and waits until n2 no longer avoids it for its silence.
        private static func healStaleOwner(_ cluster: ProcessCluster) async throws {
            try await chaos(cluster, 2, ["heal", "--peer", "n2"])
            try await expectOldValues(cluster)
        }

        /// Waits until a grep at ONE through n2 finds some old values, which only n3 has.
        private static func expectOldValues(_ cluster: ProcessCluster) async throws {
            try await eventually("a grep searches the stale owner") {
                let plain = try await grep(cluster, 1)
                let old = plain.lines.count { $0.hasSuffix("old needle") }
                return plain.code == 0 && (1..<keys.count).contains(old)
            }
        }

        /// Writes every key and returns the versions written.
        private static func write(
            _ text: String, _ strings: GrepvineKeyspace<String, String>,
            _ level: GrepvineConsistency
        ) async throws -> [GrepQuery.KeyVersion] {
            var seen: [GrepQuery.KeyVersion] = []
            for key in keys {
                let receipt = try await strings.with(consistency: level).set(
                    key, "\(text) needle of \(key)\n")
                seen.append(GrepQuery.KeyVersion(GrepvineKey(key), receipt.version))
            }
            return seen
        }

        private static func grep(
            _ cluster: ProcessCluster, _ index: Int, atLeast seen: [GrepQuery.KeyVersion] = []
        ) async throws -> (code: Int32, lines: [Substring]) {
            let named = seen.flatMap { ["--at-least", "\($0.key)=\($0.version)"] }
            let tool = try await Grep.tool(
                ["grep", "-o", "^[a-z]+ needle", "--server", "\(cluster.plans[index].address)"]
                    + ["--consistency", "one"] + named)
            return (tool.code, tool.output.split(separator: "\n"))
        }

        /// Returns the matching lines and requires the result to be complete.
        private static func found(_ stream: GrepStream) async throws -> [String] {
            var lines: [String] = []
            for try await event in stream {
                switch event {
                case .hit(let hit):
                    lines += hit.lines.map(\.text)
                case .summary(let summary): try #require(summary.isComplete)
                }
            }
            return lines
        }

        private static let allNew = keys.map { "\($0):new needle" }

        @Test("a grep with minimum versions skips a stale owner, on every front end (G4)")
        func skipsStaleOwner() async throws {
            // No node is declared dead, so the partition goes unnoticed by the failure detector.
            let quiet = ["--gossip-probe-interval", "60s"]
            try await ProcessCluster.run(arguments: Self.withoutRepair + quiet) { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    _ = try await Self.write("old", client.strings, .all)
                }
                for peer in ["n1", "n2"] {
                    try await Self.chaos(cluster, 2, ["partition", "--peer", peer])
                }
                let seen = try await withGrepvineClient(cluster.proxy(0)) { client in
                    try await Self.write("new", client.strings, .quorum)
                }
                // n1 knows which writes n3 missed; n2 does not.
                try await Self.healStaleOwner(cluster)
                let named = try await Self.grep(cluster, 1, atLeast: seen)
                try #require(named.code == 0 && named.lines == Self.allNew.map { $0[...] })
                try Self.expectNew(cluster, 1, atLeast: seen)
                try await withGrepvineClient(cluster.proxy(1)) { client in
                    let session = client.strings.with(consistency: .one, session: GrepvineSession())
                    var query = GrepQuery("[a-z]+ needle")
                    query.atLeast = seen
                    let allNew = Self.keys.map { "new needle of \($0)" }
                    try #require(try await Self.found(session.grep(query)) == allNew)
                    // The session remembers the versions that its last grep returned.
                    query.atLeast = []
                    try #require(try await Self.found(session.grep(query)) == allNew)
                }
                // n3 was stale throughout.
                try await Self.expectOldValues(cluster)
            }
        }

        @Test("a default grep returns no superseded version, on every front end (G5)")
        func quorum() async throws {
            let quiet = ["--gossip-probe-interval", "60s"]
            try await ProcessCluster.run(arguments: Self.withoutRepair + quiet) { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    _ = try await Self.write("old", client.strings, .all)
                    for peer in ["n1", "n2"] {
                        try await Self.chaos(cluster, 2, ["partition", "--peer", peer])
                    }
                    _ = try await Self.write("new", client.strings, .quorum)
                    // At QUORUM, n2 would propose some of the deletes, and later tell n3 that it
                    // has missed them. At ONE they are plain writes, which the reads complete.
                    for key in Self.keys.dropFirst(10) {
                        try await client.strings.with(consistency: .one).delete(key)
                        _ = try await client.strings.with(consistency: .quorum).get(key)
                    }
                }
                try await Self.healStaleOwner(cluster)
                let flags = ["--server", "\(cluster.plans[1].address)"]
                let old = try await Grep.tool(["grep", "old needle"] + flags)
                try #require(old.code == 1, "\(old.output)")
                let listed = try await Grep.tool(["keys", "--count"] + flags)
                try #require(listed.code == 0 && listed.output == "10\n", "\(listed.output)")
                let reply = try cluster.redis(1).call(["GREP", "needle", "FILES"])
                let found = reply.elements?.first?.elements?.compactMap(\.text)
                try #require(found == Array(Self.keys.prefix(10)), "\(reply)")
                let body = try cluster.http(1, "/v1/grep?pattern=needle").body
                try #require(body.contains("\"documents\":10,") && !body.contains("old"), "\(body)")
                try await withGrepvineClient(cluster.proxy(1)) { client in
                    let stream = client.strings.grep(GrepQuery("old needle"))
                    try #require(try await Self.found(stream) == [])
                }
            }
        }

        private static func expectNew(
            _ cluster: ProcessCluster, _ index: Int, atLeast seen: [GrepQuery.KeyVersion]
        ) throws {
            let arguments = seen.flatMap { ["ATLEAST", "\($0.key)", "\($0.version)"] }
            let reply = try cluster.redis(index).call(
                ["GREP", "new needle", "FILES", "CONSISTENCY", "ONE"] + arguments)
            let found = reply.elements?.first?.elements?.compactMap(\.text)
            try #require(found == keys, "\(reply)")
            let parameters = seen.map { "&atleast=\($0.key)%3D\($0.version)" }.joined()
            let body = try cluster.http(
                index, "/v1/grep?pattern=new%20needle&consistency=one&count\(parameters)"
            ).body
            try #require(body.contains("{\"type\":\"summary\",\"complete\":true,"), "\(body)")
            try #require(body.contains("\"documents\":\(keys.count),"), "\(body)")
        }

        @Test("a session's grep sees its own writes; a stale result is marked incomplete (G4)")
        func stale() async throws {
            try await ProcessCluster.run(arguments: Self.withoutRepair) { cluster in
                let seen = try await withGrepvineClient(cluster.proxy(0)) { client in
                    let session = client.strings.with(session: GrepvineSession())
                    _ = try await Self.write("old", session, .all)
                    try await Self.chaos(cluster, 2, ["partition"])
                    for index in 0..<3 {
                        try await eventually("n\(index + 1) detects the partition") {
                            try cluster.http(index, "/metrics").body.contains(
                                "grepvine_members{state=\"dead\"} \(index == 2 ? 2 : 1)\n")
                        }
                    }
                    let seen = try await Self.write("new", session, .quorum)
                    let found = try await Self.found(session.grep(GrepQuery("needle")))
                    try #require(found == Self.keys.map { "new needle of \($0)" })
                    return seen
                }
                // The isolated n3 has the old values. After a second of isolation it also reports
                // that it may have missed writes.
                let plain = try await Self.grep(cluster, 2)
                try #require([0, 3].contains(plain.code))
                let warnings = plain.code == 3 ? 1 : 0
                let hits = plain.lines.filter { $0.hasSuffix(":old needle") }
                try #require(hits.count == plain.lines.count - warnings, "\(plain.lines)")
                let named = try await Self.grep(cluster, 2, atLeast: seen)
                try #require(named.code == 3 && named.lines.count == 1, "\(named.lines)")
                try #require(named.lines[0].contains("or lack the version given by --at-least: "))
                let metrics = try cluster.http(2, "/metrics").body
                let counter = "\ngrepvine_grep_incomplete_total{reason=\"stale\"}"
                try #require(metrics.contains("\(counter) \(warnings + 1)\n"))
                try await Self.chaos(cluster, 2, ["heal"])
                try await eventually("n3 has the new values") {
                    let again = try await Self.grep(cluster, 2, atLeast: seen)
                    return again.code == 0 && again.lines == Self.allNew.map { $0[...] }
                }
            }
        }
    }
}
