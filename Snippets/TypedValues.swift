// Codable values, keyspaces and batches.

import Grepvine

struct User: Codable {
    var name: String
    var visits = 0
}

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withGrepvineClient(configuration) { client in
    let users = client.keyspace("users:", of: User.self)
    try await users.set(7, User(name: "Ada"), expiration: .after(.seconds(3600)))
    print(try await users.get(7)?.name ?? "not found")

    try await users.update(7) { user in
        var user = user ?? User(name: "unknown")
        user.visits += 1
        return user
    }

    if let entry = try await users.entry(7) {
        let renamed = User(name: "Ada Lovelace", visits: entry.value.visits)
        let receipt = try await users.set(7, renamed, if: .version(entry.version))
        if receipt == nil { print("the user was changed meanwhile") }
    }

    for try await id in users.ids() { print(id) }

    try await client.strings.set(["a": "1", "b": "2"]).throwIfFailed()
    let values = try await client.strings.get(["a", "b", "c"])
    print(values["a"] ?? "nothing")

    let result = try await client.strings.delete(["a", "b"])
    for (id, error) in result.errors { print("\(id): \(error)") }
}
