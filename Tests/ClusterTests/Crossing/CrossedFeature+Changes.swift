import Testing

/// The column for the change feed, followed greps, MCP and the web console. They share one cluster
/// to save time.
extension CrossedFeature {
    static let changesAndMCP = CrossedFeature(
        name: "changes, MCP and console", flags: ["--mcp-write"]
    ) { cluster in
        let files = cluster.cluster.directory.path
        let follow = ["--cursor-file", files + "/grep-cursor"]
        let watch = ["--existing", "--expiries", "--cursor-file", files + "/watch-cursor"]
        try await cluster.awaitSync()
        try await cluster.checkWatch(watch) { _ in true }
        try await cluster.checkFollowedGrep(follow) { _ in true }
        let cursor = try #require(try cluster.mcp("changes")?.cursor)

        try cluster.modify(ValueKind.all.map { $0.key(in: "plain") })
        try await cluster.expire(cluster.createGroup("expired"))
        try cluster.deleteThroughMCP(cluster.createGroup("deleted"), prefix: "deleted:")
        for key in try cluster.createGroup("replaced", expiring: true) {
            try cluster.editThroughMCP(key)
            try cluster.writeThroughMCP(key)
        }
        try await cluster.awaitSync()
        let isChanged = { (key: String) in !key.hasPrefix("expiring:") }
        try await cluster.checkWatch(watch, selects: isChanged)
        try await cluster.checkFollowedGrep(follow, selects: isChanged)
        try cluster.checkChangesThroughMCP(after: cursor, selects: isChanged)
        try cluster.checkReadsThroughMCP()
        for kind in ValueKind.all { try cluster.checkConsoleReads(of: kind.key(in: "plain")) }
    }
}

/// A record of `grepvine watch --json`, or an item of the MCP tool `changes`.
struct ChangeRecord: Decodable {
    let type: String?
    let kind: String?
    let key: String?
    let version: String?
    let contentType: String?
    let expiry: Int?
    let value: String?
}

/// A record of `grepvine grep --follow --json`.
private struct FollowedRecord: Decodable {
    struct Text: Decodable {
        let text: String
    }

    struct Submatch: Decodable {
        let match: Text
    }

    struct Details: Decodable {
        let path: Text?
        let version: String?
        let lineNumber: Int?
        let submatches: [Submatch]?
    }

    let type: String
    let data: Details?
}

/// Checks of the feed. The orphan collector rewrites the key of a large collection about a second
/// after its removal, so a stream that is open at that moment delivers two versions of the key.
extension ModelCluster {
    /// Checks the changes that `grepvine watch` prints until it has caught up.
    fileprivate func checkWatch(_ flags: [String], selects: (String) -> Bool) async throws {
        let printed = try await tool(["watch", "--json", "--values", "--once"] + flags)
            .map { try Self.decode(ChangeRecord.self, $0) }.filter { $0.type == "change" }
        let records = Array(latestChanges(in: printed, from: "watch").values)
        check(records, from: "watch", selects: selects)
        for record in records where record.kind == "set" {
            guard let value = record.key.flatMap({ model[$0] }) else { continue }
            if record.value != (value.kind.type == .string ? value.lines(value.elements) : nil) {
                fail(value.key, "watch printed a wrong value of \(record.value?.count ?? 0) bytes")
            }
            if (record.expiry != nil) != value.hasExpiry { fail(value.key, "watch: wrong expiry") }
        }
    }

    /// Checks the latest hit of each key that `grepvine grep --follow` prints.
    fileprivate func checkFollowedGrep(_ flags: [String], selects: (String) -> Bool) async throws {
        let lines = try await tool(
            ["grep", ModelValue.pattern, "--json", "--follow", "--once"] + flags, exitCodes: [0, 1])
        var versions: [String: String] = [:]
        var hits: [String: [Hit]] = [:]
        for line in lines {
            let record = try Self.decode(FollowedRecord.self, line)
            guard let data = record.data, let key = data.path?.text else { continue }
            if record.type == "begin" {
                checkVersion(data.version, follows: versions[key], of: key, from: "grep --follow")
                versions[key] = data.version
                hits[key] = []
            }
            for submatch in data.submatches ?? [] {
                let hit = Hit(key: key, line: data.lineNumber, label: submatch.match.text)
                hits[key, default: []].append(hit)
            }
        }
        compareHits(Array(hits.values.joined()), from: "grep --follow", selects: selects)
    }

    /// Checks the changes that MCP returns. A slow call ends before it has caught up, and the next
    /// one is a new stream, which may repeat a version.
    fileprivate func checkChangesThroughMCP(after start: String, selects: (String) -> Bool) throws {
        var cursor = start
        var latest: [String: ChangeRecord] = [:]
        for _ in 0..<12 {
            let reply = try mcp("changes", ["cursor": cursor, "limit": 200])
            let page = try #require(reply)
            let changes = try #require(page.changes)
            latest.merge(latestChanges(in: changes, from: "MCP changes")) { _, new in new }
            if page.complete == true {
                return check(Array(latest.values), from: "MCP changes", selects: selects)
            }
            cursor = page.cursor ?? cursor
        }
        fail(nil, "MCP changes did not catch up")
    }

    /// Returns the last change of each key in one stream, and checks that its versions increase.
    private func latestChanges(in records: [ChangeRecord], from source: String)
        -> [String: ChangeRecord]
    {
        var latest: [String: ChangeRecord] = [:]
        for record in records {
            let key = record.key ?? "\(record)"
            checkVersion(record.version, follows: latest[key]?.version, of: key, from: source)
            latest[key] = record
        }
        return latest
    }

    /// Checks that a version is above the previous one. Versions have a fixed width, so they
    /// compare as text.
    private func checkVersion(
        _ version: String?, follows previous: String?, of key: String, from source: String
    ) {
        if let version, version > (previous ?? "") { return }
        fail(key, "\(source) delivered version \(version ?? "none") after \(previous ?? "none")")
    }

    /// Checks that each key which `selects` accepts has one change, with the key's final state.
    private func check(
        _ records: [ChangeRecord], from source: String, selects: (String) -> Bool
    ) {
        let sets = records.filter { $0.kind == "set" }
        compare(sets.compactMap(\.key), from: source, selects: selects)
        let removed = records.filter { $0.kind != "set" }.map { $0.key ?? "\($0)" }
        let expected = values.filter { !$0.exists && selects($0.key) }.map(\.key)
        for key in Set(removed).symmetricDifference(expected).sorted() {
            let verb = removed.contains(key) ? "reported" : "missed"
            fail(key, "\(source) \(verb) the removal of \(key)")
        }
        for record in sets {
            guard let value = record.key.flatMap({ model[$0] }) else { continue }
            if value.kind.type.isNamed(record.contentType ?? "") { continue }
            fail(value.key, "\(source) reported the type \(record.contentType ?? "null")")
        }
    }
}
