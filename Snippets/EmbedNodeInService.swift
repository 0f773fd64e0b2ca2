// A node that lives as long as a service does, and logs where the service logs.

import GrepvineServer

let server = try GrepvineServer(GrepvineServerConfiguration()) { event in
    if event.level != .debug { print(event) }
}

// `run()` blocks no thread. Frameworks that run services end them by cancelling their tasks.
let running = Task { try await server.run() }
try await server.whenReady()
print("listening at \(server.address), ready: \(server.isReady)")

running.cancel()
// Returns when requests under way have ended and the others know that the node leaves.
try await running.value
