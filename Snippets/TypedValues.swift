// Codable values, keyspaces and batches.

import Foundation
import Grepvine

struct User: Codable {
    var name: String
    var visits = 0
}

/// A stand-in for a type with a binary format of its own, such as a Protocol Buffers message.
struct Order {
    var serializedBytes: [UInt8]
}

let configuration = GrepvineClientConfiguration(seeds: ["127.0.0.1:7946"])

try await withGrepvineClient(configuration) { client in
    let users = client.keyspace("users:", of: User.self, id: Int.self)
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

    let codec = GrepvineCodec<Order>(
        encode: { $0.serializedBytes }, decode: { Order(serializedBytes: $0) })
    let orders = client.keyspace("orders:", id: UUID.self, codec: codec)
    try await orders.set(UUID(), Order(serializedBytes: [8, 1]))

    try await client.strings.set(["a": "1", "b": "2"]).throwIfFailed()
    let values = try await client.strings.get(["a", "b", "c"])
    print(values["a"] ?? "nothing")

    let result = try await client.strings.delete(["a", "b"])
    for (id, error) in result.errors { print("\(id): \(error)") }
}
