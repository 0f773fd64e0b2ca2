// Writes, reads, expires and deletes keys.

import GrepvineClient

let node = GrepvineAddress(host: "127.0.0.1", port: 7946)

try await withClient(GrepvineClientConfiguration(seeds: [node])) { client in
    try await client.set("greeting", "hello")
    print(try await client.get("greeting")?.text ?? "nothing")
}

// A client with several seed nodes, and a consistency level per call.
let configuration = GrepvineClientConfiguration(
    seeds: [node, GrepvineAddress(host: "127.0.0.1", port: 7947)])

try await withClient(configuration) { client in
    // A call without a consistency level uses the node's default.
    let receipt = try await client.set("greeting", "hello", consistency: .quorum)
    print("\(receipt.acks) of \(receipt.owners) owners acknowledged version \(receipt.version)")

    if let entry = try await client.get("greeting", consistency: .quorum) {
        print(entry.text ?? "not UTF-8", entry.version)
    }

    // Reads several keys concurrently. The result is not a snapshot.
    let entries = try await client.get(["greeting", "farewell"], consistency: .quorum)
    print(entries["farewell"]?.text ?? "none")

    // The key expires in one minute unless its TTL is changed.
    try await client.set("session", [1, 2, 3], expiration: .after(.seconds(60)))
    try await client.expire("session", after: .seconds(120))
    print(try await client.ttl("session"))
    try await client.persist("session")

    let deleted = try await client.delete("greeting", consistency: .all)
    print(deleted.existed ? "deleted" : "not found")
}
