import Foundation
import Grepvine
import GrepvineServer

/// The service's HTTP interface.
struct Routes: Sendable {
    let client: GrepvineClient
    let database: Database
    let server: GrepvineServer
    let metrics: Metrics

    private static let tag = "catalog"
    private static let policy = GrepvineComputePolicy(
        expiration: .after(.seconds(60)), staleWhileRevalidate: .seconds(30),
        notFoundTTL: .seconds(10), tags: [tag])
    private var products: GrepvineKeyspace<UInt64, Product> {
        client.keyspace("products:", of: Product.self, id: UInt64.self, policy: Self.policy)
    }

    func respond(to request: HTTPServer.Request) async -> HTTPServer.Response {
        do {
            switch (request.method, request.path.first, request.path.count) {
            case ("GET", "products", 2): return try await product(request.path[1])
            case ("PUT", "products", 2): return try await save(request.body, as: request.path[1])
            case ("GET", "search", 2): return try await search(request.path[1])
            case ("DELETE", "search", 2):
                return (200, "\(try await products.delete(matching: GrepQuery(request.path[1])))")
            case ("GET", "page", 2): return try await page(request.path[1])
            case ("POST", "reload", 1):
                try await client.invalidate(tag: Self.tag)
                return (200, "all products will be read again")
            case ("GET", "metrics", 1): return (200, metrics.text)
            case ("GET", "ready", 1):
                return server.notReadyReason.map { (503, $0) } ?? (200, "ready")
            default: return (404, "no such route")
            }
        } catch let error as GrepvineError {
            return (error.code == .badPattern ? 400 : 503, "\(error)")
        } catch {
            return (500, "\(error)")
        }
    }

    /// Reads through the cache. Concurrent misses in all instances share one database query.
    private func product(_ text: String) async throws -> HTTPServer.Response {
        guard let id = UInt64(text) else { return (400, "the ID must be a number") }
        let product = try await products.getOrCompute(id) {
            metrics.add(1, to: "catalog_database_reads_total")
            return try await database.product(id)
        }
        guard let product else { return (404, "no such product") }
        return (200, String(decoding: try JSONEncoder().encode(product), as: UTF8.self))
    }

    /// Reads several products. Those that the cache lacks take one database query.
    private func page(_ text: String) async throws -> HTTPServer.Response {
        let fields = text.split(separator: ",")
        let ids = fields.compactMap { UInt64($0) }
        guard ids.count == fields.count else { return (400, "the IDs must be numbers") }
        let found = try await products.getOrCompute(ids) { missing in
            metrics.add(1, to: "catalog_database_reads_total")
            return try await database.products(missing)
        }
        let page = try JSONEncoder().encode(ids.compactMap { found[$0] })
        return (200, String(decoding: page, as: UTF8.self))
    }

    /// Writes to the database first. The delete then removes the product from every near cache,
    /// ends a "not found" result, and keeps a query in progress from storing the old product.
    private func save(_ body: Data, as text: String) async throws -> HTTPServer.Response {
        guard let id = UInt64(text),
            let product = try? JSONDecoder().decode(Product.self, from: body)
        else { return (400, #"expected a numeric ID and {"name": TEXT, "price": NUMBER}"#) }
        try database.save(product, as: id)
        try await products.delete(id)
        return (200, "saved")
    }

    /// Searches the cached products of the whole cluster.
    private func search(_ pattern: String) async throws -> HTTPServer.Response {
        var query = GrepQuery(pattern)
        query.limit = 100
        var lines: [String] = []
        for try await hit in products.with(consistency: .quorum).grep(query).hits {
            lines += hit.lines.map { "\(hit.key) \($0.text)" }
        }
        return (200, lines.joined(separator: "\n"))
    }
}
