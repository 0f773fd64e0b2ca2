// Cache-aside with get-or-compute: one computation for all callers, background refreshes, and
// cached "not found" results.

import GrepvineClient

struct Product: Codable {
    var name: String
    var price: Int
}

/// A stand-in for the application's database.
actor Database {
    private var products = [7: Product(name: "Lamp", price: 40)]

    func product(_ id: Int) throws -> Product? { products[id] }
    func bestsellers() throws -> [Product] { Array(products.values) }
    func save(_ product: Product, as id: Int) throws { products[id] = product }
}

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withClient(configuration) { client in
    let database = Database()
    let id = 7

    let bestsellers = try await client.getOrCompute(
        "bestsellers", as: [Product].self, expiration: .after(.seconds(60))
    ) {
        try await database.bestsellers()
    }
    print(bestsellers)

    try await database.save(Product(name: "Lamp", price: 35), as: id)
    try await client.delete("product:\(id)")

    let recent = try await client.getOrCompute(
        "bestsellers", as: [Product].self, expiration: .after(.seconds(60)),
        staleWhileRevalidate: .seconds(30)
    ) {
        try await database.bestsellers()
    }
    print(recent)

    let product = try await client.getOrCompute(
        "product:\(id)", as: Product.self, expiration: .after(.seconds(600)),
        notFoundTTL: .seconds(30)
    ) {
        try await database.product(id)
    }
    print(product?.name ?? "no such product")
}
