// Cache-aside with get-or-compute: one computation for all callers, background refreshes, cached
// "not found" results, batches and tags.

import GrepvineClient

struct Product: Codable {
    var name: String
    var price: Int
}

/// A stand-in for the application's database.
actor Database {
    private var products = [7: Product(name: "Lamp", price: 40)]

    func product(_ id: Int) throws -> Product? { products[id] }
    func products(_ ids: [String]) throws -> [String: Product] {
        ids.reduce(into: [:]) { $0[$1] = Int($1).flatMap { products[$0] } }
    }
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

    let products = client.namespace("product", of: Product.self)
    let page = try await products.getOrCompute(["7", "8", "9"]) { missing in
        try await database.products(missing)
    }
    print(page["7"]?.name ?? "no such product")

    let offers = try await client.getOrCompute("offers", as: [Product].self, tags: ["prices"]) {
        try await database.bestsellers()
    }
    print(offers)

    try await database.save(Product(name: "Lamp", price: 30), as: id)
    try await client.invalidate(tag: "prices")

    for try await (id, product) in products.values(matching: GrepQuery("Lamp")) {
        print(id, product.price)
    }

    let count = try await products.delete(matching: GrepQuery("Lamp"))
    print("deleted \(count) products")
    try await client.delete(withPrefix: "sessions:")
}
