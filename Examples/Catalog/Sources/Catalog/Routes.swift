import Foundation
import GrepvineClient
import GrepvineServer

/// The service's HTTP interface.
struct Routes: Sendable {
    let products: GrepvineNamespace<Product>
    let database: Database
    let server: GrepvineServer
    let metrics: Metrics

    func respond(to request: HTTPServer.Request) async -> HTTPServer.Response {
        do {
            switch (request.method, request.path.first, request.path.count) {
            case ("GET", "products", 2): return try await product(request.path[1])
            case ("PUT", "products", 2): return try await save(request.body, as: request.path[1])
            case ("GET", "search", 2): return try await search(request.path[1])
            case ("GET", "metrics", 1): return (200, metrics.text)
            case ("GET", "ready", 1):
                return server.notReadyReason.map { (503, $0) } ?? (200, "ready")
            default: return (404, "no such route")
            }
        } catch let failure as GrepvineFailure {
            return (failure.code == .badPattern ? 400 : 503, "\(failure)")
        } catch {
            return (500, "\(error)")
        }
    }

    /// Reads through the cache. Concurrent misses in all instances share one database query.
    private func product(_ text: String) async throws -> HTTPServer.Response {
        guard let id = UInt(text) else { return (400, "the ID must be a number") }
        let product = try await products.getOrCompute(
            "\(id)", expiration: .after(.seconds(60)), staleWhileRevalidate: .seconds(30),
            notFoundTTL: .seconds(10)
        ) {
            metrics.add(1, to: "catalog_database_reads_total")
            return try await database.product(id)
        }
        guard let product else { return (404, "no such product") }
        return (200, String(decoding: try JSONEncoder().encode(product), as: UTF8.self))
    }

    /// Writes to the database first. The delete then removes the product from every near cache,
    /// ends a "not found" result, and keeps a query in progress from storing the old product.
    private func save(_ body: Data, as text: String) async throws -> HTTPServer.Response {
        guard let id = UInt(text), let product = try? JSONDecoder().decode(Product.self, from: body)
        else { return (400, #"expected a numeric ID and {"name": TEXT, "price": NUMBER}"#) }
        try database.save(product, as: id)
        try await products.delete("\(id)")
        return (200, "saved")
    }

    /// Searches the cached products of the whole cluster.
    private func search(_ pattern: String) async throws -> HTTPServer.Response {
        var query = GrepQuery(pattern)
        query.limit = 100
        query.consistency = .quorum
        var lines: [String] = []
        for try await hit in products.grep(query).hits {
            lines += hit.lines.map { "\(hit.key) \($0.text)" }
        }
        return (200, lines.joined(separator: "\n"))
    }
}
