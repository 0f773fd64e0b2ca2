// Reads the change feed, keeps a copy of some keys, and follows a grep.

import Grepvine

func printChanges(_ client: GrepvineClient) async throws {
    for try await event in client.bytes.changes(prefix: "users:") {
        switch event {
        case .update(let change): print(change.kind, change.key, change.version)
        case .flush: print("FLUSHALL")
        case .gap(_, let reason): print("changes may be missing: \(reason)")
        default: break
        }
    }
}

struct Mirror {
    var entries: [GrepvineKey: GrepvineChange] = [:]
    var cursor: String?

    /// Applies changes until some are lost, and then discards the copy.
    mutating func update(from client: GrepvineClient) async throws {
        do {
            try await applyChanges(from: client)
        } catch let error as GrepvineError where error.code == .badCursor {
            // The cursor belongs to an earlier cluster: all nodes have restarted without data.
        }
        self = Mirror()
    }

    private mutating func applyChanges(from client: GrepvineClient) async throws {
        if cursor == nil { entries = [:] }
        let start = cursor.map(GrepvineFeedStart.cursor) ?? .existing
        let feed = client.bytes.changes(prefix: "config:", from: start, includesExpiries: true)
        for try await event in feed {
            switch event {
            case .update(let change): entries[change.key] = change.kind == .set ? change : nil
            case .flush(let version): entries = entries.filter { $0.value.version > version }
            case .checkpoint(let position, _, _): cursor = position
            case .endOfExisting: print("loaded \(entries.count) keys")
            case .gap: return
            @unknown default: return
            }
        }
    }
}

struct User: Codable {
    var name: String
}

func printUsers(_ client: GrepvineClient) async throws {
    let users = client.keyspace("users:", of: User.self, id: Int.self)
    for try await case .update(let change) in users.changes() {
        guard let id = users.id(of: change.key) else { continue }
        print(id, try users.value(of: change)?.name ?? "is gone")
    }
}

func printErrors(_ client: GrepvineClient) async throws {
    for try await event in client.bytes.follow(GrepQuery("error|warning", keyPrefix: "logs/")) {
        switch event {
        case .update(let hit): for line in hit.lines { print("\(hit.key): \(line.text)") }
        case .gap: print("matches may be missing")
        default: break
        }
    }
}

let seed = GrepvineAddress(host: "127.0.0.1", port: 7946)
try await withGrepvineClient(GrepvineClientConfiguration(seeds: [seed]), printChanges)
