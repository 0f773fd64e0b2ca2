// Tests caching code without a cluster.

import Grepvine

actor FakeKeyspace<Value: Sendable>: GrepvineKeyspaceProtocol {
    private var values: [[UInt8]: Value] = [:]

    func get(_ id: some GrepvineBytesConvertible) -> Value? { values[id.grepvineBytes] }

    func set(
        _ id: some GrepvineBytesConvertible, _ value: Value, expiration: GrepvineExpiration,
        retrying version: GrepvineVersion?
    ) -> GrepvineWriteReceipt {
        values[id.grepvineBytes] = value
        return GrepvineWriteReceipt()
    }

    func delete(_ id: some GrepvineBytesConvertible, retrying version: GrepvineVersion?)
        -> GrepvineWriteReceipt
    {
        GrepvineWriteReceipt(existed: values.removeValue(forKey: id.grepvineBytes) != nil)
    }

    func getOrCompute(
        _ id: some GrepvineBytesConvertible, policy: GrepvineComputePolicy,
        _ compute: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        if let value = values[id.grepvineBytes] { return value }
        let value = try await compute()
        values[id.grepvineBytes] = value
        return value
    }
}

let prices: any GrepvineKeyspaceProtocol<Int> = FakeKeyspace<Int>()
try await prices.set("lamp", 40)
print(try await prices.getOrCompute("lamp") { 35 })
