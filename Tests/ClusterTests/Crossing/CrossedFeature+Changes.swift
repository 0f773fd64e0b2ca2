import Foundation
import Testing

/// The column for the change feed, followed greps and MCP. They share one cluster to save time.
extension CrossedFeature {
    static let changesAndMCP = CrossedFeature(
        name: "changes, follow and MCP", flags: ["--mcp-write"]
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
        for key in try cluster.createGroup("deleted") {
            if try cluster.mcp("delete", ["key": key]) == nil { cluster.fail(key, "delete failed") }
            cluster.expectAbsent([key])
        }
        for key in try cluster.createGroup("replaced", expiring: true) {
            try cluster.replaceThroughMCP(key)
        }
        try await cluster.awaitSync()
        let isChanged = { (key: String) in !key.hasPrefix("expiring:") }
        try await cluster.checkWatch(watch, selects: isChanged)
        try await cluster.checkGrepCommand(follow, selects: isChanged)
        let changes = try cluster.mcp("changes", ["cursor": cursor, "limit": 200])?.changes
        cluster.check(try #require(changes), from: "MCP changes", selects: isChanged)
        try cluster.checkReadsThroughMCP()
    }
}

/// A record of `grepvine watch --json`, or an item of the MCP tool `changes`.
private struct ChangeRecord: Decodable {
    let type: String?
    let kind: String?
    let key: String?
    let contentType: String?
    let expiry: Int?
    let value: String?
}

/// The members of the results of the MCP tools.
private struct ToolResult: Decodable {
    struct Document: Decodable {
        let key: String
        let count: Int?
    }

    let cursor: String?
    let changes: [ChangeRecord]?
    let keys: [Document]?
    let documents: [Document]?
    let content: String?
}

private struct ToolResponse: Decodable {
    struct Result: Decodable {
        let isError: Bool?
        let structuredContent: ToolResult?
    }

    let result: Result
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
            let types = value.kind.type == .string ? ["bytes", "text"] : ["\(value.kind.type)"]
            if types.contains(record.contentType ?? "") { continue }
            fail(value.key, "\(source) reported the type \(record.contentType ?? "null")")
        }
    }

    /// Calls a tool at the last node. Returns nil if the tool reports an error.
    fileprivate func mcp(_ name: String, _ arguments: [String: Any] = [:]) throws -> ToolResult? {
        let call: [String: Any] = ["name": name, "arguments": arguments]
        let message: [String: Any] = [
            "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call,
        ]
        let body = String(decoding: try JSONSerialization.data(withJSONObject: message), as: UTF8.self)
        let reply = try http("POST", "/mcp", header: "Content-Type: application/json", body: body)
        try #require(reply.status == 200, "\(reply.body)")
        let result = try Self.decode(ToolResponse.self, reply.body).result
        return result.isError == true ? nil : result.structuredContent
    }

    /// Edits a key, which only a string allows, and then replaces it with a new string.
    fileprivate func replaceThroughMCP(_ key: String) throws {
        let old = try #require(model[key])
        let edit = ["key": key, "old_text": ModelValue.label(old.elements[0]), "new_text": "new"]
        if try (mcp("edit", edit) != nil) != (old.kind.type == .string) {
            fail(key, "the edit was \(old.kind.type == .string ? "refused" : "accepted")")
        }
        let kind = ValueKind(type: .string, isLarge: false)
        let new = ModelValue(kind: kind, key: key, elements: newElements(3))
        model[key] = new
        if try mcp("write", ["key": key, "content": new.lines(new.elements)]) == nil {
            fail(key, "write failed")
        }
    }

    fileprivate func checkReadsThroughMCP() throws {
        compare(try mcp("list")?.keys?.map(\.key) ?? [], from: "MCP list") { _ in true }
        let found = try mcp("grep", ["pattern": ModelValue.pattern, "output": "counts"])?.documents
        compare(found?.map(\.key) ?? [], from: "MCP grep") { _ in true }
        for document in found ?? [] where document.count != model[document.key]?.elements.count {
            fail(document.key, "MCP grep counted \(document.count ?? 0) lines")
        }
        for value in values {
            let read = try mcp("read", ["key": value.key, "first_line": 2, "last_line": 2])
            let isReadable = value.exists && value.kind.type == .string
            if read?.content != (isReadable ? value.lines([value.elements[1]]) : nil) {
                fail(value.key, "MCP read returned \(read?.content ?? "an error")")
            }
        }
    }

    private static func decode<Value: Decodable>(_ type: Value.Type, _ text: String) throws -> Value {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(type, from: Data(text.utf8))
    }
}
