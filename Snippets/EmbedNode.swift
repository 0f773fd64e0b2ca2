// Runs a node inside the application's own process.

import GrepvineClient
import GrepvineServer

// The defaults are those of `grepvine serve`, including the memory limit of 1 GiB.
var configuration = GrepvineServerConfiguration()
configuration.node.name = "embedded-1"
configuration.respPort = nil
configuration.httpPort = nil

// The node is ready when the closure starts, and leaves the cluster gracefully when it returns.
try await withServer(configuration) { server in
    try await withClient(GrepvineClientConfiguration(seeds: [server.address])) { client in
        try await client.set("greeting", "hello from inside")
        print(try await client.get("greeting")?.text ?? "nothing")
    }
}
