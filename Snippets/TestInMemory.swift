// Tests caching code without a cluster.

import Grepvine

let clock = GrepvineTestClock()
let client = GrepvineClient.inMemory(clock: clock)
let prices = client.keyspace(
    "price:", of: Int.self, policy: .init(expiration: .after(.seconds(60)), tags: ["prices"]))

try await prices.set("lamp", 40)
clock.advance(by: .seconds(60))
let price = try await prices.getOrCompute("lamp") { 35 }
precondition(price == 35)

func isAllowed(_ user: String, _ requests: any GrepvineKeyspaceProtocol<String, Int>) async throws
    -> Bool
{
    try await requests.increment(user, expiringAfter: .seconds(60)) <= 100
}

print(try await isAllowed("ada", client.keyspace("requests:", of: Int.self)))
