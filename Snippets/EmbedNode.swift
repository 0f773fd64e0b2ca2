// Runs a node inside the application's own process.

import GrepvineClient
import GrepvineServer

var configuration = GrepvineServerConfiguration()
configuration.node.name = "embedded-1"
configuration.respPort = nil
configuration.httpPort = nil

try await withServer(configuration) { server in
    let client = try server.makeClient()
    try await client.set("greeting", "hello from inside")
    print(try await client.get("greeting")?.text ?? "nothing")
}
