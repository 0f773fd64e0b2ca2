// Runs one node of a cluster for the lifetime of a service, and observes it.

import Grepvine
import GrepvineServer

var configuration = GrepvineServerConfiguration()
configuration.node.name = "app-1"
configuration.node.seeds = ["app-1", "app-2", "app-3"].map {
    GrepvineAddress(host: "\($0).example.com", port: 7946)
}
configuration.node.expectedNodes = 3
configuration.node.zone = "eu-1a"
configuration.node.limits.maxMemory = 512 << 20
configuration.listenHost = "0.0.0.0"
configuration.advertisedHost = "app-1.example.com"
configuration.tlsDirectory = "/etc/app/certs"
configuration.dataDirectory = "/var/lib/app/cache"
configuration.shutdown = .leave(timeout: .seconds(25))
configuration.hooks.logger = GrepvineLogger { print($0) }

let server = try GrepvineServer(configuration)
let running = Task { try await server.run() }
try await server.whenReady(timeout: .seconds(60))

let client = try server.makeClient { $0.readConsistency = .one }
print(try await client.strings.get("greeting") ?? "nothing")

func watch(_ server: GrepvineServer) async throws {
    for try await event in server.events {
        switch event {
        case .ready: print("ready")
        case .notReady(let reason): print("not ready: \(reason)")
        case .memberChanged(let member): print("\(member.name) is \(member.liveness)")
        case .memberRemoved(let member): print("\(member.name) is gone")
        case .topologyChanged(let topology): print("members: \(topology.members)")
        @unknown default: break
        }
    }
}

let metrics = try await server.metrics()
print("\(metrics.keys) keys in \(metrics.memoryUsed) bytes")

struct SpanQueue: GrepvineSpanSink {
    let batches: AsyncStream<GrepvineSpanBatch>.Continuation

    func receive(_ batch: GrepvineSpanBatch) { batches.yield(batch) }
}

running.cancel()
try await running.value
