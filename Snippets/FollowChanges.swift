// Reads the change feed, keeps a copy of some keys, and follows a grep.

import GrepvineClient

func printChanges(_ client: GrepvineClient) async throws {
    for try await event in client.changes(prefix: "users:") {
        switch event {
        case .update(let change): print(change.kind, change.key, change.version)
        case .flush: print("FLUSHALL")
        case .gap(let gap): print("changes may be missing: \(gap.reason)")
        case .endOfExisting, .checkpoint: break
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
        } catch let failure as GrepvineFailure where failure.code == .badCursor {
            // The cursor belongs to an earlier cluster: all nodes have restarted without data.
        }
        self = Mirror()
    }

    private mutating func applyChanges(from client: GrepvineClient) async throws {
        if cursor == nil { entries = [:] }
        let start = cursor.map(GrepvineFeedStart.cursor) ?? .existing
        let feed = client.changes(
            prefix: "config:", from: start, includesValues: true, includesExpiries: true)
        for try await event in feed {
            switch event {
            case .update(let change): entries[change.key] = change.kind == .set ? change : nil
            case .flush(let version): entries = entries.filter { $0.value.version > version }
            case .checkpoint(let checkpoint): cursor = checkpoint.cursor
            case .endOfExisting: print("loaded \(entries.count) keys")
            case .gap: return
            }
        }
    }
}

struct User: Codable {
    var name: String
}

func printUsers(_ client: GrepvineClient) async throws {
    let users = client.namespace("users", of: User.self)
    for try await event in users.changes() {
        guard case .update(let change) = event, let id = users.id(of: change.key) else { continue }
        print(id, try users.value(of: change)?.name ?? "was deleted")
    }
}

func printErrors(_ client: GrepvineClient) async throws {
    for try await event in client.follow(GrepQuery("error|warning", keyPrefix: "logs/")) {
        switch event {
        case .update(let hit): for line in hit.lines { print("\(hit.key): \(line.text)") }
        case .gap: print("matches may be missing")
        case .flush, .endOfExisting, .checkpoint: break
        }
    }
}

let seed = GrepvineAddress(host: "127.0.0.1", port: 7946)
try await withClient(GrepvineClientConfiguration(seeds: [seed]), printChanges)
