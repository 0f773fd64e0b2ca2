// Tests caching code without a cluster.

import Grepvine

actor FakeKeyspace<ID: GrepvineID, Value: Sendable>: GrepvineKeyspaceProtocol {
    private var values: [ID: Value] = [:]

    func get(_ id: ID) -> Value? { values[id] }

    func set(
        _ id: ID, _ value: Value, expiration: GrepvineExpiration, retrying version: GrepvineVersion?
    ) -> GrepvineWriteReceipt {
        values[id] = value
        return GrepvineWriteReceipt()
    }

    func delete(_ id: ID, retrying version: GrepvineVersion?) -> GrepvineWriteReceipt {
        values[id] = nil
        return GrepvineWriteReceipt()
    }

    func getOrCompute(_ id: ID, _ compute: @escaping @Sendable () async throws -> Value?)
        async throws -> Value?
    {
        if let value = values[id] { return value }
        values[id] = try await compute()
        return values[id]
    }
}

let prices: any GrepvineKeyspaceProtocol<String, Int> = FakeKeyspace()
try await prices.set("lamp", 40)
print(try await prices.getOrCompute("lamp") { 35 })
