// Codable values, namespaces and batches.

import GrepvineClient

struct User: Codable {
    var name: String
    var visits = 0
}

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withClient(configuration) { client in
    let users = client.namespace("users", of: User.self)
    try await users.set("7", User(name: "Ada"), expiration: .after(.seconds(3600)))
    print(try await users.get("7")?.name ?? "nobody")

    try await users.update("7") { user in
        var user = user ?? User(name: "unknown")
        user.visits += 1
        return user
    }

    if var entry = try await users.entry("7") {
        entry.value.name = "Ada Lovelace"
        let version = try await users.set(
            "7", entry.value, if: .version(entry.version), expiration: .keep)
        if version == nil { print("the user was changed meanwhile") }
    }

    for try await id in users.keys() { print(id) }

    try await client.set(["a": "1", "b": "2"]).throwIfFailed()
    let entries = try await client.get(["a", "b", "c"])
    print(entries["a"]?.text ?? "nothing")

    let result = try await client.delete(["a", "b"])
    for (key, failure) in result.failures {
        print("\(key): \(failure)")
    }
}
