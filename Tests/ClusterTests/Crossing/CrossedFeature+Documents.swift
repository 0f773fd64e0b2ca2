import Foundation
import GrepvineReports
import GrepvineTransport
import Testing

/// The columns for documents over HTTP, and for work that outlives a request.
extension CrossedFeature {
    static let httpKeys = CrossedFeature(name: "HTTP keys") { cluster in
        try await cluster.checkEachKindIsFreed(in: "deleted") {
            try cluster.expect(204, "DELETE", key: $0)
        }
        // PUT leaves neither the elements nor the expiry of the value that it replaces.
        for key in try cluster.createGroup("replaced", expiring: true) { try cluster.put(key) }

        let edited = try cluster.createGroup("edited")
        let removed = try cluster.createGroup("gone")
        let stale = Dictionary(uniqueKeysWithValues: try cluster.listOverHTTP())
        for key in edited + removed { try cluster.append(1, to: key) }
        let current = Dictionary(uniqueKeysWithValues: try cluster.listOverHTTP())
        for key in edited + removed {
            let old = try #require(stale[key])
            let new = try #require(current[key])
            try cluster.expect(412, "PUT", key: key, header: "If-None-Match: *")
            try cluster.expect(412, "DELETE", key: key, header: "If-Match: \"\(old)\"")
            if edited.contains(key) {
                try cluster.put(key, header: "If-Match: \"\(new)\"")
            } else {
                try cluster.expect(204, "DELETE", key: key, header: "If-Match: \"\(new)\"")
            }
        }
        cluster.expectAbsent(removed)
    }

    static let ingest = CrossedFeature(name: "ingest and prefix rules") { cluster in
        let schema = cluster.cluster.directory.path + "/schema"
        try #"{"required":["n"],"properties":{"m":{"default":2}}}"#.write(
            toFile: schema, atomically: false, encoding: .utf8)
        try await cluster.tool(["rule", "set", "ruled:", "--ttl", "1h", "--schema", schema])
        // The rule does not apply to Redis commands, and a rejected document replaces nothing.
        let keys = try cluster.createGroup("ruled")
        try cluster.ingest(keys.map { #"{"id":"\#($0)"}"# }, idempotencyKey: "invalid")
        for key in keys {
            try cluster.expect(422, "PUT", key: key, body: "{}")
            try cluster.checkContents(of: #require(cluster.model[key]))
        }

        let documents = keys.map { #"{"id":"\#($0)","n":1}"# }
        try cluster.ingest(documents, idempotencyKey: "valid")
        for key in keys {
            let replies = try cluster.send([["GET", key], ["TTL", key]])
            if replies[0].text != #"{"id":"\#(key)","n":1,"m":2}"#
                || !(1...3600).contains(replies[1].integer ?? 0)
            {
                cluster.fail(key, "after ingest, GET and TTL are \(replies)")
            }
        }
        // A repeated request leaves newer values alone.
        try cluster.delete(keys)
        try cluster.createGroup("ruled")
        try cluster.ingest(documents, idempotencyKey: "valid")
        cluster.allowSystemRecords(2)
    }

    static let quorumGrep = CrossedFeature(name: "grep at QUORUM", flags: ["--enable-chaos"]) {
        cluster in
        let modified = try cluster.createGroup("modified")
        let deleted = try cluster.createGroup("gone")
        let replaced = try cluster.createGroup("new")
        try await cluster.awaitSync()
        // The last node receives these writes late.
        if cluster.nodes.count > 1 {
            let peer = cluster.cluster.plans[2].name
            try await cluster.tool(
                ["chaos", "set", "--peer", peer, "--direction", "out", "--delay", "100ms"])
        }
        try cluster.delete(deleted + replaced)
        try cluster.createGroup("new")
        try cluster.modify(modified)
        try await cluster.checkGrep(atQuorum: true)
        try await cluster.tool(["chaos", "heal"])
    }

    static let jobs = CrossedFeature(name: "delete and expire jobs") { cluster in
        let deleted = try cluster.createGroup("deleted")
        try await cluster.tool(["grep", cluster.pattern(ofLastIn: deleted), "--delete", "--yes"])
        for key in deleted {
            // The hashes have text in 30 and in 150 fields, so only the larger holds many documents.
            guard let kind = cluster.model[key]?.kind, kind.type != .string,
                kind.type != .hash || kind.isLarge
            else {
                cluster.expectAbsent([key])
                continue
            }
            cluster.model[key]?.elements.removeLast()
        }

        let kept = try cluster.createGroup("kept")
        let expired = try cluster.createGroup("expired")
        for (name, ttl) in [("^kept:", "1d"), ("^expired:", "1ms")] {
            try await cluster.tool(["grep", name, "--keys", "--expire", ttl, "--yes"])
        }
        for key in kept { cluster.model[key]?.hasExpiry = true }
        try await cluster.awaitExpiry(of: expired)
        cluster.allowSystemRecords(3)
    }

    static let exportAndImport = CrossedFeature(name: "export and import") { cluster in
        try cluster.delete(cluster.createGroup("deleted"))
        try cluster.modify(cluster.createGroup("modified"))
        let file = cluster.cluster.directory.path + "/export"
        try await cluster.tool(["export", file])
        // The import finds one group absent, one changed and one unchanged.
        let saved = cluster.model
        try cluster.delete(ValueKind.all.map { $0.key(in: "expiring") })
        try cluster.modify(ValueKind.all.map { $0.key(in: "modified") })
        try await cluster.tool(["import", file])
        cluster.model = saved
        cluster.allowSystemRecords(1)
    }
}

extension ModelCluster {
    /// Replaces the value of a key with a new string.
    fileprivate func put(_ key: String, header: String? = nil) throws {
        let kind = ValueKind(type: .string, isLarge: false)
        let value = ModelValue(kind: kind, key: key, elements: newElements(3))
        try expect(204, "PUT", key: key, header: header, body: value.lines(value.elements))
        model[key] = value
    }

    /// Returns a pattern that matches only the last element of each key.
    fileprivate func pattern(ofLastIn keys: [String]) -> String {
        keys.compactMap { model[$0]?.elements.last }
            .map { ModelValue.label($0).prefix { $0 != " " } }.joined(separator: "|")
    }
}
