// A session provides read-your-writes consistency while reading at level ONE.

import Grepvine

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withGrepvineClient(configuration) { client in
    let session = GrepvineSession()
    let carts = client.keyspace("cart:", of: String.self).with(session: session)
    let receipt = try await carts.set("ada", "3 apples")
    print(try await carts.get("ada") ?? "nothing")

    // Any client that knows the version gets the same guarantee with `atLeast`.
    let replicas = client.strings.with(consistency: .one)
    print(try await replicas.entry("cart:ada", atLeast: receipt.version)?.value ?? "nothing")
}
