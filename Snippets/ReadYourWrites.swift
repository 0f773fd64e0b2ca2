// A session provides read-your-writes consistency while reading at level ONE.

import GrepvineClient

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withClient(configuration) { client in
    let session = client.session()
    let receipt = try await session.set("cart", "3 apples", consistency: .quorum)
    print(try await session.get("cart")?.text ?? "nothing")

    if let version = try await client.set("cart", "4 apples", if: .present) {
        session.record(version, of: "cart")
    }

    // Any client that knows the version gets the same guarantee with `atLeast`.
    let cart = try await client.get("cart", consistency: .one, atLeast: receipt.version)
    print(cart?.text ?? "nothing")
}
