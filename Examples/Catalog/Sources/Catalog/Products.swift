import Grepvine

/// The products of the database, through the cache. Each row has the tag of its brand.
struct Products: Sendable {
    struct SearchPage: Encodable {
        let ids: [UInt64]
        let products: [Product]
        let next: String?
    }

    private let client: GrepvineClient
    private let cache: GrepvineKeyspace<UInt64, Product>
    private let database: Database
    private let metrics: Metrics

    init(_ client: GrepvineClient, _ database: Database, _ metrics: Metrics) {
        let policy = GrepvineComputePolicy(
            expiration: .after(.seconds(600)), staleWhileRevalidate: .seconds(30),
            notFoundTTL: .seconds(10), tags: ["catalog"], jitter: .seconds(60))
        cache = client.keyspace("products:", of: Product.self, id: UInt64.self, policy: policy)
        self.client = client
        self.database = database
        self.metrics = metrics
    }

    /// Reads one product. Concurrent misses in all instances share one database query.
    func product(_ id: UInt64) async throws -> Product? {
        try await cache.getOrCompute(id) { (entry: inout GrepvineEntryOptions) in
            metrics.add(1, to: "catalog_database_reads_total")
            let product = try await database.product(id)
            if let product { entry.tags.append("brand:\(product.brand)") }
            return product
        }
    }

    /// Reads several products. Those that the cache lacks take one database query.
    func products(_ ids: [UInt64]) async throws -> [Product] {
        let found = try await cache.getOrCompute(ids) { missing, entries in
            metrics.add(1, to: "catalog_database_reads_total")
            let products = try await database.products(missing)
            for (id, product) in products { entries[id]?.tags.append("brand:\(product.brand)") }
            return products
        }
        return ids.compactMap { found[$0] }
    }

    /// Writes to the database first. The delete then removes the product from every near cache,
    /// ends a "not found" result, and keeps a query in progress from storing the old product.
    func save(_ product: Product, as id: UInt64) async throws {
        try database.save(product, as: id)
        try await cache.delete(id)
    }

    /// Invalidates the products of a brand, or all of them.
    func reload(brand: String?) async throws {
        try await client.invalidate(tag: brand.map { "brand:\($0)" } ?? "catalog")
    }

    /// Searches the cached products of the whole cluster for a user's text, in the order of their IDs.
    func search(_ text: String, maxPrice: UInt64, after cursor: String?) async throws -> SearchPage
    {
        var query = try cache.query(GrepQuery(text), where: ("price", .atMost, maxPrice))
        query.options.isLiteral = true
        query.options.ignoresCase = true
        let page = try await cache.page(matching: query, limit: 10, after: cursor)
        return SearchPage(
            ids: page.values.map(\.id), products: page.values.map(\.value), next: page.cursor)
    }
}
