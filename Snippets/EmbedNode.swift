// A node inside your own process, beside whatever else it does.

import GrepvineClient
import GrepvineServer

// The defaults are those of `grepvine serve`, the memory limit of 1 GiB among them.
var configuration = GrepvineServerConfiguration()
configuration.node.name = "embedded-1"
configuration.respPort = nil
configuration.httpPort = nil

// The node is ready when the closure begins. When it ends, so does the node, and says goodbye.
try await withServer(configuration) { server in
    try await withClient(GrepvineClientConfiguration(seeds: [server.address])) { client in
        try await client.set("greeting", "hello from inside")
        print(try await client.get("greeting")?.text ?? "nothing")
    }
}
