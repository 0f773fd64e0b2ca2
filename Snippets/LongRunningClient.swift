// Runs one client for the lifetime of a service.

import GrepvineClient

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
// Calls work as soon as `start()` returns, even before the `run()` task is scheduled.
try client.start()

try await withThrowingTaskGroup(of: Void.self) { group in
    group.addTask { try await client.run() }
    group.addTask {
        try await client.set("plants/hop", json: Plant(name: "hop", height: 7))
        let plant = try await client.get("plants/hop", as: Plant.self)
        print(plant?.height ?? 0)
    }
    // When the second task finishes or fails, cancel the first to stop the client.
    _ = try await group.next()
    group.cancelAll()
}
