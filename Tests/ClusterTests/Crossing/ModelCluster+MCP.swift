import Foundation
import Testing

/// The members of the results of the MCP tools.
struct ToolResult: Decodable {
    struct Document: Decodable {
        let key: String
        let count: Int?
    }

    let complete: Bool?
    let cursor: String?
    let changes: [ChangeRecord]?
    let keys: [Document]?
    let documents: [Document]?
    let content: String?
    let deleted: Int?
}

private struct ToolResponse: Decodable {
    struct Result: Decodable {
        let isError: Bool?
        let structuredContent: ToolResult?
    }

    let result: Result
}

/// Calls of the MCP tools over HTTP. Only strings can be read and edited.
extension ModelCluster {
    /// Calls a tool at the last node. Returns nil if the tool reports an error.
    func mcp(_ name: String, _ arguments: [String: Any] = [:]) throws -> ToolResult? {
        let call: [String: Any] = ["name": name, "arguments": arguments]
        let message: [String: Any] = [
            "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call,
        ]
        let body = try JSONSerialization.data(withJSONObject: message)
        let reply = try http(
            "POST", "/mcp", header: "Content-Type: application/json",
            body: String(decoding: body, as: UTF8.self))
        try #require(reply.status == 200, "\(reply.body)")
        let result = try Self.decode(ToolResponse.self, reply.body).result
        return result.isError == true ? nil : result.structuredContent
    }

    /// Deletes the last of the keys by its name, and the others by their prefix.
    func deleteThroughMCP(_ keys: [String], prefix: String) throws {
        let counts = [
            try mcp("delete", ["key": #require(keys.last)])?.deleted,
            try mcp("delete", ["prefix": prefix])?.deleted,
        ]
        if counts != [1, keys.count - 1] { fail(nil, "MCP deleted \(counts) keys") }
        expectAbsent(keys)
    }

    /// Replaces the last element of a string. Checks that a collection and any expiry are kept.
    func editThroughMCP(_ key: String) throws {
        var value = try #require(model[key])
        let old = Array(value.elements.suffix(1))
        let new = newElements(1)
        let edit = ["key": key, "old_text": value.lines(old), "new_text": value.lines(new)]
        if value.kind.type == .string { value.elements = value.elements.dropLast() + new }
        if try (mcp("edit", edit) != nil) != (value.kind.type == .string) {
            fail(key, "the edit was \(value.kind.type == .string ? "refused" : "accepted")")
        }
        model[key] = value
        try checkContents(of: value)
    }

    /// Replaces the value of a key with a new string.
    func writeThroughMCP(_ key: String) throws {
        let kind = ValueKind(type: .string, isLarge: false)
        let value = ModelValue(kind: kind, key: key, elements: newElements(3))
        model[key] = value
        if try mcp("write", ["key": key, "content": value.lines(value.elements)]) == nil {
            fail(key, "MCP write failed")
        }
    }

    func checkReadsThroughMCP() throws {
        compare(try mcp("list")?.keys?.map(\.key) ?? [], from: "MCP list") { _ in true }
        let found = try mcp("grep", ["pattern": ModelValue.pattern, "output": "counts"])?.documents
        compare(found?.map(\.key) ?? [], from: "MCP grep") { _ in true }
        for document in found ?? [] where document.count != model[document.key]?.elements.count {
            fail(document.key, "MCP grep counted \(document.count ?? 0) lines")
        }
        for value in values {
            let read = try mcp("read", ["key": value.key, "first_line": 2, "last_line": 2])
            // A hash is read as a JSON object, in which a backslash is escaped.
            let backslash = value.kind.type == .hash ? #"\\"# : #"\"#
            let labels = value.elements.map {
                ModelValue.label($0).replacing(#"\"#, with: backslash)
            }
            let isExpected =
                if value.exists, value.kind.type != .string {
                    labels.count { read?.content?.contains($0) == true } == 1
                } else {
                    read?.content == (value.exists ? value.lines([value.elements[1]]) : nil)
                }
            if !isExpected {
                fail(value.key, "MCP read returned \(read?.content ?? "an error")")
            }
        }
    }
}
