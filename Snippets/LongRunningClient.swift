// Runs one client for the lifetime of a service.

import Grepvine

struct Plant: Codable {
    var name: String
    var height: Int
}

var configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "cache.internal", port: 7946)
])
configuration.readConsistency = .one
configuration.writeConsistency = .quorum
configuration.timeout = .milliseconds(500)

let client = GrepvineClient(configuration)
let plants = client.keyspace("plants/", of: Plant.self)

try await withThrowingTaskGroup(of: Void.self) { group in
    group.addTask { try await client.run() }
    group.addTask {
        try await client.waitUntilReady()
        try await plants.set("hop", Plant(name: "hop", height: 7))
        let plant = try await plants.get("hop")
        print(plant?.height ?? 0)
        try await client.checkHealth()
    }
    // When the second task finishes or fails, cancel the first to stop the client.
    _ = try await group.next()
    group.cancelAll()
}
