import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Databases, counts and notifications in cluster mode")
struct ClusterModeTests {
    @Test("a redirection names the same slot in every database", arguments: ["0", "1", "15"])
    func redirection(database: String) {
        let client = ClusterModeFixture(replicas: 1).client
        _ = client.call("SELECT", database)
        #expect(client.call("GET", "foo").hasPrefix("-MOVED 12182 "))
    }

    @Test("a node reports the keys of its own slots, separately for each database")
    func keyCounts() {
        // The node stores all keys. It is the master of `hello` (slot 866), but not of `foo`.
        let keys = ["hello", "{hello}2", "foo", "@db1/hello", "@db1/foo", "@db2/foo"]
        let client = ClusterModeFixture(keys: keys).client
        let info = client.call("INFO", "keyspace")
        #expect(info.contains("db0:keys=2,") && info.contains("db1:keys=1,"))
        #expect(!info.contains("db2"))
        #expect(client.call("CLUSTER", "COUNTKEYSINSLOT", "866") == ":2\r\n")
        #expect(client.call("CLUSTER", "COUNTKEYSINSLOT", "12182") == ":0\r\n")
        _ = client.call("SELECT", "1")
        #expect(client.call("CLUSTER", "GETKEYSINSLOT", "866", "9") == "*1\r\n$5\r\nhello\r\n")
    }

    @Test("PUBSUB counts only local subscriptions, and PUBLISH reaches all")
    func subscriptions() {
        let cluster = ThreeNodeCluster { $0.respMode = .cluster }
        let subscriber = TestRedisClient(cluster.nodes[2])
        _ = subscriber.call("PSUBSCRIBE", "n*")
        #expect(cluster.call([["PUBSUB", "NUMPAT"]]).reply == ":0\r\n")
        #expect(cluster.call([["PUBLISH", "news", "hello"]]).reply == ":1\r\n")
        #expect(subscriber.proceed().hasSuffix("hello\r\n"))
    }

    @Test("a keyspace notification reaches only the subscribers on the key's master")
    func notifications() {
        let cluster = ThreeNodeCluster { $0.respMode = .cluster }
        let other = TestRedisClient(cluster.nodes[2])
        _ = other.call("SUBSCRIBE", "__keyevent@0__:set")
        _ = cluster.client.call("SUBSCRIBE", "__keyevent@0__:set")
        cluster.store("k", on: [0])
        cluster.nodes[0].advance(.milliseconds(200))
        #expect(cluster.client.proceed().hasSuffix("$1\r\nk\r\n"))
        _ = cluster.exchange()
        #expect(other.proceed().isEmpty)
    }
}
