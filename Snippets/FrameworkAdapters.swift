// Sessions and caching for Hummingbird and Vapor.
//
// The stores use only the client. They are compiled here, and tested through a link in
// Tests/ClientTests. This package does not depend on the frameworks, so its build only checks the
// syntax of the adapters.

import Foundation
import Grepvine

struct PersistStore: Sendable {
    let client: GrepvineClient
    var prefix = "persist:"

    /// Returns false if the key exists.
    func create<Value: Codable & Sendable>(_ key: String, _ value: Value, expires: Duration?)
        async throws -> Bool
    {
        let expiration: GrepvineExpiration = expires.map { .after($0) } ?? .never
        return try await values(Value.self).set(key, value, expiration: expiration, if: .absent)
            != nil
    }

    /// Keeps the key's expiry if `expires` is nil.
    func set<Value: Codable & Sendable>(_ key: String, _ value: Value, expires: Duration?)
        async throws
    {
        let expiration: GrepvineExpiration = expires.map { .after($0) } ?? .keep
        try await values(Value.self).set(key, value, expiration: expiration)
    }

    func get<Value: Codable & Sendable>(_ key: String, as type: Value.Type) async throws
        -> (object: Value, ttl: Duration?)?
    {
        guard let entry = try await values(type).entry(key) else { return nil }
        return (entry.value, entry.expiry.map { .seconds(max(0, $0.date.timeIntervalSinceNow)) })
    }

    func remove(_ key: String) async throws { try await values(Data.self).delete(key) }

    private func values<Value: Codable>(_ type: Value.Type) -> GrepvineKeyspace<String, Value> {
        client.keyspace(prefix, of: type).with(consistency: .quorum)
    }
}

struct JSONCache: Sendable {
    private let values: GrepvineKeyspace<String, [UInt8]>

    init(client: GrepvineClient) {
        values = client.keyspace("cache:", of: [UInt8].self, contentType: .json)
    }

    func read(_ key: String) async throws -> [UInt8]? { try await values.get(key) }

    /// Deletes the key if `json` is nil.
    func write(_ key: String, json: [UInt8]?, seconds: Int?) async throws {
        if let json {
            let expiration: GrepvineExpiration = seconds.map { .after(.seconds($0)) } ?? .never
            try await values.set(key, json, expiration: expiration)
        } else {
            try await values.delete(key)
        }
    }
}

struct SessionStore: Sendable {
    let sessions: GrepvineKeyspace<String, [String: String]>
    /// The time after its last use at which a session expires.
    var idleTimeout = Duration.seconds(12 * 3600)

    /// Returns the ID of the new session: 256 random bits as hexadecimal digits.
    func create(_ data: [String: String], tags: [String] = []) async throws -> String {
        let id = (0..<64).map { _ in String(Int.random(in: 0..<16), radix: 16) }.joined()
        try await sessions.with(consistency: .quorum, tags: tags)
            .set(id, data, expiration: .after(idleTimeout))
        return id
    }

    func read(_ id: String) async throws -> [String: String]? {
        guard isValid(id) else { return nil }
        return try await sessions.with(consistency: .quorum).get(id, sliding: idleTimeout)
    }

    /// Does nothing if the session has ended, so that a slow request cannot undo a logout.
    func update(_ id: String, to data: [String: String]) async throws {
        guard isValid(id) else { return }
        _ = try await sessions.set(id, data, expiration: .after(idleTimeout), if: .present)
    }

    func delete(_ id: String) async throws {
        if isValid(id) { _ = try await sessions.delete(id, if: .present) }
    }

    /// An ID comes from a cookie, so it can be any text.
    private func isValid(_ id: String) -> Bool {
        id.utf8.count == 64 && id.allSatisfy(\.isHexDigit)
    }
}

#if canImport(ServiceLifecycle)
    import ServiceLifecycle

    struct ClientService: Service {
        let client: GrepvineClient

        func run() async throws {
            try await cancelWhenGracefulShutdown { try await client.run() }
        }
    }
#endif

#if canImport(Hummingbird)
    import Hummingbird

    struct GrepvinePersistDriver: PersistDriver {
        let store: PersistStore

        func create(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
            let isNew = try await store.create(key, value, expires: expires)
            if !isNew { throw PersistError.duplicate }
        }

        func set(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
            try await store.set(key, value, expires: expires)
        }

        func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws
            -> Object?
        {
            try await getWithTTL(key: key, as: type)?.object
        }

        func getWithTTL<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws
            -> (object: Object, ttl: Duration?)?
        {
            do {
                return try await store.get(key, as: type)
            } catch let error as GrepvineError where error.code == .badValue {
                throw PersistError.invalidConversion
            }
        }

        func remove(key: String) async throws { try await store.remove(key) }
    }
#endif

#if canImport(Vapor)
    import Vapor

    struct GrepvineCache: Cache {
        let cache: JSONCache
        let eventLoop: any EventLoop

        func get<T: Decodable>(_ key: String, as type: T.Type) -> EventLoopFuture<T?> {
            eventLoop.makeFutureWithTask { [cache] in try await cache.read(key) }
                .flatMapThrowing { try $0.map { try JSONDecoder().decode(T.self, from: Data($0)) } }
        }

        func set<T: Encodable>(_ key: String, to value: T?) -> EventLoopFuture<Void> {
            set(key, to: value, expiresIn: nil)
        }

        func set<T: Encodable>(_ key: String, to value: T?, expiresIn time: CacheExpirationTime?)
            -> EventLoopFuture<Void>
        {
            let json = Result { try value.map { Array(try JSONEncoder().encode($0)) } }
            return eventLoop.makeFutureWithTask { [cache] in
                try await cache.write(key, json: json.get(), seconds: time?.seconds)
            }
        }

        func `for`(_ request: Request) -> Self { Self(cache: cache, eventLoop: request.eventLoop) }
    }

    struct GrepvineSessionDriver: AsyncSessionDriver {
        let store: SessionStore

        func createSession(_ data: SessionData, for request: Request) async throws -> SessionID {
            SessionID(string: try await store.create(data.snapshot))
        }

        func readSession(_ id: SessionID, for request: Request) async throws -> SessionData? {
            try await store.read(id.string).map { SessionData(initialData: $0) }
        }

        func updateSession(_ id: SessionID, to data: SessionData, for request: Request) async throws
            -> SessionID
        {
            try await store.update(id.string, to: data.snapshot)
            return id
        }

        func deleteSession(_ id: SessionID, for request: Request) async throws {
            try await store.delete(id.string)
        }
    }

    struct ClientLifecycleHandler: LifecycleHandler {
        let client: GrepvineClient

        func willBoot(_ application: Application) throws {
            Task { [client, logger = application.logger] in
                do { try await client.run() } catch { logger.critical("\(error)") }
            }
        }

        func shutdownAsync(_ application: Application) async { await client.shutdown() }
    }

    func configure(_ app: Application, client: GrepvineClient) {
        let store = SessionStore(sessions: client.keyspace("session:", of: [String: String].self))
        app.lifecycle.use(ClientLifecycleHandler(client: client))
        app.caches.use {
            GrepvineCache(cache: JSONCache(client: client), eventLoop: $0.eventLoopGroup.any())
        }
        app.sessions.use { _ in GrepvineSessionDriver(store: store) }
        app.middleware.use(app.sessions.middleware)
    }
#endif
