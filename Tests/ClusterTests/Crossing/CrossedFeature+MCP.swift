import Foundation
import Testing

extension CrossedFeature {
    static let mcp = CrossedFeature(name: "MCP", flags: ["--mcp-write"]) { cluster in
        // Grep finds every type, but only a string is a document. An edit keeps its expiry.
        for key in try cluster.createGroup("edited", expiring: true) {
            var value = try #require(cluster.model[key])
            let (last, new) = (try #require(value.elements.last), cluster.newElements(1))
            let pattern = String(ModelValue.label(last).prefix { $0 != " " })
            try cluster.callTool("grep", ["pattern": pattern], on: key, expecting: key)
            let isString = value.kind.type == .string
            let edit = ["key": key, "old_text": value.lines([last]), "new_text": value.lines(new)]
            try cluster.callTool(
                "edit", edit, on: key, expecting: isString ? "Replaced 1" : "wrong-type")
            try cluster.callTool(
                "read", ["key": key], on: key, expecting: isString ? "total_lines" : "wrong-type")
            if isString { value.elements = value.elements.dropLast() + new }
            cluster.model[key] = value
        }
        let deleted = try cluster.createGroup("deleted")
        try cluster.callTool(
            "delete", ["prefix": "deleted:"], on: nil, expecting: "Deleted \(deleted.count) keys")
        cluster.expectAbsent(deleted)
    }
}

extension ModelCluster {
    /// Calls a tool over HTTP, and records a failure unless the reply contains `expected`.
    fileprivate func callTool(
        _ name: String, _ arguments: [String: String], on key: String?, expecting expected: String
    ) throws {
        let encoded = String(decoding: try JSONEncoder().encode(arguments), as: UTF8.self)
        let reply = try http(
            "POST", "/mcp", header: "Content-Type: application/json",
            body: #"{"jsonrpc":"2.0","id":1,"method":"tools/call","#
                + #""params":{"name":"\#(name)","arguments":\#(encoded)}}"#)
        if !reply.body.contains(expected) {
            fail(key, "\(name) returned \(reply.body.prefix(300))")
        }
    }
}
