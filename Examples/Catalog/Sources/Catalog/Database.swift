import Foundation

struct Product: Codable {
    var name: String
    var brand: String
    var price: Int
}

/// A stand-in for a slow database: a directory of JSON files that all instances share.
struct Database: Sendable {
    private let directory: URL

    init(_ directory: URL) throws {
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        self.directory = directory
    }

    /// Returns nil if there is no such product. A query takes half a second.
    func product(_ id: UInt64) async throws -> Product? {
        try await products([id])[id]
    }

    /// Returns the products that exist, in one query.
    func products(_ ids: [UInt64]) async throws -> [UInt64: Product] {
        var products: [UInt64: Product] = [:]
        for id in ids where FileManager.default.fileExists(atPath: file(id).path) {
            let data = try Data(contentsOf: file(id))
            products[id] = try JSONDecoder().decode(Product.self, from: data)
        }
        try await Task.sleep(for: .milliseconds(500))
        return products
    }

    func save(_ product: Product, as id: UInt64) throws {
        try JSONEncoder().encode(product).write(to: file(id), options: .atomic)
    }

    private func file(_ id: UInt64) -> URL { directory.appending(path: "\(id).json") }
}
