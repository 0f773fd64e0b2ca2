import Foundation
import Grepvine

/// The logins of customers. Each session has the tag of its customer, which no reader needs to know.
struct Sessions: Sendable {
    struct Session: Codable {
        let email: String
    }

    private static let idleTime = Duration.seconds(1800)

    private let client: GrepvineClient
    private let cache: GrepvineKeyspace<UUID, Session>

    init(_ client: GrepvineClient) {
        self.client = client
        // With a level, reads bypass the near cache, so that a logout holds everywhere at once.
        cache = client.keyspace(
            "sessions:", of: Session.self, id: UUID.self,
            policy: .init(expiration: .after(Self.idleTime))
        ).with(consistency: .quorum)
    }

    /// Starts a session, and returns its token. A real service would check a password first.
    func logIn(_ email: String) async throws -> UUID {
        let token = UUID()
        try await cache.with(tags: [Self.tag(email)]).set(token, Session(email: email))
        return token
    }

    /// Returns a session, and keeps it alive for another half hour.
    func visit(_ token: UUID) async throws -> Session? {
        try await cache.get(token, sliding: Self.idleTime)
    }

    func logOutEverywhere(_ email: String) async throws {
        try await client.invalidate(tag: Self.tag(email))
    }

    /// Deletes a customer's tag and sessions, including those that a logout has invalidated.
    func erase(_ email: String) async throws -> GrepDeletion {
        try await logOutEverywhere(email)
        let query = try cache.query(where: ("email", .equal, email))
        return try await cache.delete(matching: query, as: .literal)
    }

    private static func tag(_ email: String) -> String { "customer:\(email)" }
}
