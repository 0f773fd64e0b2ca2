// Runs a node inside the application's own process.

import Grepvine
import GrepvineServer

var configuration = GrepvineServerConfiguration()
configuration.node.name = "embedded-1"
configuration.respPort = nil
configuration.httpPort = nil

try await withServer(configuration) { server in
    let client = try server.makeClient()
    try await client.strings.set("greeting", "hello from inside")
    print(try await client.strings.get("greeting") ?? "nothing")
}
