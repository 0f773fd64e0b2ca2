import Foundation
import Grepvine

/// The service's HTTP interface.
struct Routes: Sendable {
    let products: Products
    let sessions: Sessions
    let client: GrepvineClient
    let metrics: Metrics

    private struct BadRequest: Error {
        let reason: String
    }

    func respond(to request: HTTPServer.Request) async -> HTTPServer.Response {
        do {
            return try await route(request)
        } catch let error as BadRequest {
            return (400, error.reason)
        } catch let error as GrepvineError {
            return (
                [.badCursor, .badPattern, .tooLarge].contains(error.code) ? 400 : 503, "\(error)"
            )
        } catch {
            return (500, "\(error)")
        }
    }

    private func route(_ request: HTTPServer.Request) async throws -> HTTPServer.Response {
        let name = request.path.last ?? ""
        switch (request.method, request.path.first, request.path.count) {
        case ("GET", "products", 2): return try json(await products.product(number(name)))
        case ("GET", "page", 2):
            return try json(await products.products(name.split(separator: ",").map(number)))
        case ("PUT", "products", 2):
            guard let product = try? JSONDecoder().decode(Product.self, from: request.body) else {
                throw BadRequest(
                    reason: #"expected {"name": TEXT, "brand": TEXT, "price": NUMBER}"#)
            }
            try await products.save(product, as: number(name))
            return (200, "saved")
        case ("POST", "reload", 1...2):
            try await products.reload(brand: request.path.dropFirst().first)
            return (200, "the products will be read again")
        case ("GET", "search", 2):
            let maxPrice = try request.parameters["max"].map(number) ?? .max
            return try json(
                await products.search(name, maxPrice: maxPrice, after: request.parameters["after"]))
        case ("POST", "login", 2): return (200, try await sessions.logIn(name).uuidString)
        case ("GET", "sessions", 2):
            guard let token = UUID(uuidString: name) else { return (404, "not found") }
            return try json(await sessions.visit(token))
        case ("POST", "logout", 2):
            try await sessions.logOutEverywhere(name)
            return (200, "logged out")
        case ("DELETE", "customers", 2): return (200, "\(try await sessions.erase(name).deleted)")
        case ("GET", "metrics", 1): return (200, metrics.text)
        case ("GET", "ready", 1):
            try await client.checkHealth()
            return (200, "ready")
        default: return (404, "no such route")
        }
    }

    private func number(_ text: some StringProtocol) throws -> UInt64 {
        guard let number = UInt64(text) else { throw BadRequest(reason: "expected a number") }
        return number
    }

    private func json(_ value: (some Encodable)?) throws -> HTTPServer.Response {
        guard let value else { return (404, "not found") }
        return (200, String(decoding: try JSONEncoder().encode(value), as: UTF8.self))
    }
}
