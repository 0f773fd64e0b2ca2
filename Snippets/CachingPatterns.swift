// Cache-aside with get-or-compute: one computation for all callers, background refreshes, cached
// "not found" results, batches and tags.

import Grepvine

struct Product: Codable {
    var name: String
    var price: Int
}

/// A stand-in for the application's database.
actor Database {
    private var products = [7: Product(name: "Lamp", price: 40)]

    func product(_ id: Int) throws -> Product? { products[id] }
    func products(_ ids: [Int]) throws -> [Int: Product] {
        products.filter { ids.contains($0.key) }
    }
    func bestsellers() throws -> [Product] { Array(products.values) }
    func save(_ product: Product, as id: Int) throws { products[id] = product }
}

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withGrepvineClient(configuration) { client in
    let database = Database()
    let id = 7

    let lists = client.keyspace("lists:", of: [Product].self)
    let bestsellers = try await lists.getOrCompute("bestsellers") {
        try await database.bestsellers()
    }
    print(bestsellers)

    let products = client.keyspace("product:", of: Product.self, id: Int.self)
    try await database.save(Product(name: "Lamp", price: 35), as: id)
    try await products.delete(id)

    let policy = GrepvineComputePolicy(
        expiration: .after(.seconds(60)), staleWhileRevalidate: .seconds(30))
    let recent = try await lists.with(policy: policy).getOrCompute("recent") {
        try await database.bestsellers()
    }
    print(recent)

    let lookups = products.with(policy: .init(notFoundTTL: .seconds(30)))
    let product = try await lookups.getOrCompute(id) {
        try await database.product(id)
    }
    print(product?.name ?? "no such product")

    let page = try await products.getOrCompute([7, 8, 9]) { missing in
        try await database.products(missing)
    }
    print(page[7]?.name ?? "no such product")

    let priced = client.keyspace("priced:", of: [Product].self, policy: .init(tags: ["prices"]))
    let offers = try await priced.getOrCompute("offers") {
        try await database.bestsellers()
    }
    try await database.save(Product(name: "Lamp", price: 30), as: id)
    try await client.invalidate(tag: "prices")
    print(offers)

    let row = try await products.getOrCompute(id) { entry in
        let product = try await database.product(id)
        entry.tags = ["row:\(id)"]
        if product?.price == 0 { entry.expiration = .after(.seconds(10)) }
        return product
    }
    print(row?.name ?? "no such product")

    let resilient = lists.with(
        policy: .init(
            expiration: .after(.seconds(60)), staleIfError: .seconds(3600),
            staleIfSlowerThan: .milliseconds(200)))
    let featured = try await resilient.getOrCompute("featured") {
        try await database.bestsellers()
    }
    print(featured)

    let sessions = client.keyspace("session:", of: String.self)
    try await sessions.with(tags: ["user:7"]).set("s1", "Ada", expiration: .after(.seconds(1800)))
    let user = try await sessions.get("s1", sliding: .seconds(1800))
    print(user ?? "logged out")
}
