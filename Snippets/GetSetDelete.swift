// Writes, reads, expires and deletes keys.

import Grepvine

let node = GrepvineAddress(host: "127.0.0.1", port: 7946)

try await withGrepvineClient(.init(seeds: [node])) { client in
    try await client.strings.set("greeting", "hello")
    print(try await client.strings.get("greeting") ?? "nothing")
}

// A client with several seed nodes, and a keyspace with its own consistency level.
let configuration = GrepvineClientConfiguration(
    seeds: [node, GrepvineAddress(host: "127.0.0.1", port: 7947)])

try await withGrepvineClient(configuration) { client in
    let strings = client.strings.with(consistency: .all, timeout: .seconds(1))
    let receipt = try await strings.set("greeting", "hello")
    print("wrote version \(receipt.version)")

    if let entry = try await strings.entry("greeting") { print(entry.value, entry.version) }

    // The key expires in one minute unless its expiry is changed.
    try await client.bytes.set("session", [1, 2, 3], expiration: .after(.seconds(60)))
    try await client.bytes.setExpiration(of: "session", to: .after(.seconds(120)))
    if let ttl = try await client.bytes.timeToLive(of: "session") { print(ttl) }
    try await client.bytes.setExpiration(of: "session", to: .never)

    // Only a conditional delete finds out whether the key had a value.
    try await client.bytes.delete("session")
    let receiptIfPresent = try await strings.delete("greeting", if: .present)
    print(receiptIfPresent == nil ? "not found" : "deleted")
}
