import Testing

/// The column for the change feed, followed greps, MCP and the web console. They share one cluster
/// to save time.
extension CrossedFeature {
    static let changesAndMCP = CrossedFeature(
        name: "changes, MCP and console", flags: ["--mcp-write"]
    ) { cluster in
        let files = cluster.cluster.directory.path
        let follow = ["--follow", "--once", "--cursor-file", files + "/grep-cursor"]
        let watch = ["--existing", "--expiries", "--cursor-file", files + "/watch-cursor"]
        try await cluster.awaitSync()
        try await cluster.checkWatch(watch) { _ in true }
        try await cluster.checkGrepCommand(follow) { _ in true }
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
        try await cluster.checkGrepCommand(follow, selects: isChanged)
        let changes = try cluster.mcp("changes", ["cursor": cursor, "limit": 200])?.changes
        cluster.check(try #require(changes), from: "MCP changes", selects: isChanged)
        try cluster.checkReadsThroughMCP()
        for kind in ValueKind.all { try cluster.checkConsoleReads(of: kind.key(in: "plain")) }
    }
}

/// A record of `grepvine watch --json`, or an item of the MCP tool `changes`.
struct ChangeRecord: Decodable {
    let type: String?
    let kind: String?
    let key: String?
    let contentType: String?
    let expiry: Int?
    let value: String?
}

extension ModelCluster {
    /// Checks the changes that `grepvine watch` prints until it has caught up.
    fileprivate func checkWatch(_ flags: [String], selects: (String) -> Bool) async throws {
        let records = try await tool(["watch", "--json", "--values", "--once"] + flags)
            .map { try Self.decode(ChangeRecord.self, $0) }.filter { $0.type == "change" }
        check(records, from: "watch", selects: selects)
        for record in records where record.kind == "set" {
            guard let value = record.key.flatMap({ model[$0] }) else { continue }
            if record.value != (value.kind.type == .string ? value.lines(value.elements) : nil) {
                fail(value.key, "watch printed a wrong value of \(record.value?.count ?? 0) bytes")
            }
            if (record.expiry != nil) != value.hasExpiry { fail(value.key, "watch: wrong expiry") }
        }
    }

    /// Checks that each key which `selects` accepts has one change, with the key's final state.
    fileprivate func check(
        _ records: [ChangeRecord], from source: String, selects: (String) -> Bool
    ) {
        let sets = records.filter { $0.kind == "set" }
        compare(sets.compactMap(\.key), from: source, selects: selects)
        let removed = records.filter { $0.kind != "set" }.map { $0.key ?? "\($0)" }.sorted()
        let expected = values.filter { !$0.exists && selects($0.key) }.map(\.key)
        if removed != expected { fail(nil, "\(source) reported the removal of \(removed)") }
        for record in sets {
            guard let value = record.key.flatMap({ model[$0] }) else { continue }
            if value.kind.type.isNamed(record.contentType ?? "") { continue }
            fail(value.key, "\(source) reported the type \(record.contentType ?? "null")")
        }
    }
}
