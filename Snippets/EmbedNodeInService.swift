// Runs an embedded node for the lifetime of a service, and forwards its log events.

import GrepvineServer

let server = try GrepvineServer(GrepvineServerConfiguration()) { event in
    if event.level != .debug { print(event) }
}

// `run()` does not block a thread. Cancel its task to stop the node, as service frameworks do.
let running = Task { try await server.run() }
try await server.whenReady()
print("listening at \(server.address), ready: \(server.isReady)")

running.cancel()
// Returns once requests in flight have finished and the node has announced that it is leaving.
try await running.value
