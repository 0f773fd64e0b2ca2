// Runs code against a cluster in the same process, as a test does.

import GrepvineTesting

try await withTestCluster(nodes: 3) { cluster in
    try await cluster.client.strings.set("greeting", "hello")
    try await cluster.kill(0)
    let greeting = try await cluster.client.strings.get("greeting")
    precondition(greeting == "hello")
    try await cluster.restart(0)
}

try await withTestCluster(persistent: true) { configuration in
    configuration.respPort = 0
} body: { cluster in
    print("Redis clients can use port \(cluster.servers[0].respPort)")
    try await cluster.stop(0, 1, 2)
    try await cluster.restart(0, 1, 2)
}
