import Foundation

struct Product: Codable {
    var name: String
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
    func product(_ id: UInt) async throws -> Product? {
        let exists = FileManager.default.fileExists(atPath: file(id).path)
        let data = exists ? try Data(contentsOf: file(id)) : nil
        try await Task.sleep(for: .milliseconds(500))
        return try data.map { try JSONDecoder().decode(Product.self, from: $0) }
    }

    func save(_ product: Product, as id: UInt) throws {
        try JSONEncoder().encode(product).write(to: file(id), options: .atomic)
    }

    private func file(_ id: UInt) -> URL { directory.appending(path: "\(id).json") }
}
