import GrepvineDistCore
import GrepvineDocuments
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Commands that the client libraries of .NET, Go and Java send")
struct ClientLibraryTests {
    private let test = TestNode()
    private let client: TestRedisClient

    init() { client = TestRedisClient(test) }

    /// Runs commands that are separated by semicolons, and returns the last reply on one line.
    private func run(_ commands: String) -> String {
        let replies = commands.split(separator: ";").map {
            client.complete($0.split(separator: " ").map(String.init))
        }
        return replies[replies.count - 1].replacing("\r\n", with: " ")
    }

    @Test(
        "a node in proxy mode describes no cluster",
        arguments: ["NODES", "SLOTS", "SHARDS", "INFO", "REPLICAS x"])
    func standalone(subcommand: String) {
        let reply = run("CLUSTER \(subcommand)")
        #expect(reply.hasPrefix("-ERR This instance has cluster support disabled"))
        #expect(reply.contains("--resp-mode cluster"))
    }

    @Test("the handshake finds the fields and settings of a standalone Valkey")
    func handshake() {
        test.node.context.metrics.process.operatingSystem = "Linux 6.1.0 x86_64"
        #expect(run("INFO server").contains(" server_mode:standalone os:Linux 6.1.0 x86_64 "))
        #expect(run("CONFIG GET slave-read-only") == "*2 $15 slave-read-only $3 yes ")
    }

    @Test("a script or block publishes on a shard channel, which no pattern matches")
    func shardChannel() {
        _ = run("HELLO 3;SSUBSCRIBE waiters;PSUBSCRIBE *waiters")
        let script = "redis.call('del', KEYS[1]) return redis.call('spublish', 'waiters', 'a')"
        let first = client.complete(["EVAL", script, "1", "lock"]).replacing("\r\n", with: " ")
        let output = first + run("MULTI;SPUBLISH waiters b;EXEC")
        #expect(output.ranges(of: ":1 ").count == 2 && !output.contains("pmessage"), "\(output)")
        #expect(["a", "b"].allSatisfy { output.contains("smessage $7 waiters $1 \($0) ") })
    }

    @Test(
        "an option may be repeated, and its last value counts",
        arguments: [
            ("SET s v NX NX", "+OK "),
            ("SET s v NX XX", "-ERR syntax error "),
            ("HSET h f v;HEXPIRE h 100 NX NX FIELDS 1 f", "*1 :1 "),
            ("HSET h f v;HEXPIRE h 100 XX LT FIELDS 1 f", "*1 :0 "),
            ("HSET h f v;HGETEX h EX 100 EX 200 FIELDS 1 f;HTTL h FIELDS 1 f", "*1 :200 "),
            ("HSET h f v;HGETEX h EX 100 PERSIST FIELDS 1 f", "-ERR syntax error "),
            ("SADD t a b c;SINTERCARD 1 t LIMIT 1 LIMIT 2", ":2 "),
            (
                "XADD x 1-1 f v;XADD x 2-1 f v;XRANGE x - + COUNT 2 COUNT 1",
                "*1 *2 $3 1-1 *2 $1 f $1 v "
            ),
            ("XADD x 1-1 f v;XADD x 2-1 f v;XTRIM x MAXLEN ~ 0 LIMIT 2 LIMIT 1", ":1 "),
            (
                "XGROUP CREATE x STREAMS 0 MKSTREAM;XADD x 1-1 f v;"
                    + "XREADGROUP GROUP g c GROUP STREAMS BLOCK STREAMS x >",
                "*1 *2 $1 x *1 *2 $3 1-1 *2 $1 f $1 v "
            ),
            (
                "GEOADD g 13.36 38.11 p;GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km ASC"
                    + " FROMLONLAT 15 37 BYRADIUS 200 km ASC ANY COUNT 1", "*1 $1 p "
            ),
            ("GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 1 km BYBOX 1 1 km", "-ERR syntax error "),
        ])
    func repeatedOption(commands: String, reply: String) { #expect(run(commands) == reply) }

    @Test("the keys of XREADGROUP follow its option STREAMS, and not a group of that name")
    func groupNamedStreams() {
        #expect(
            run("COMMAND GETKEYS XREADGROUP GROUP g c GROUP STREAMS d STREAMS x >") == "*1 $1 x ")
    }

    @Test(
        "a field that is named twice is handed out once",
        arguments: ["HGETDEL h", "HGETEX h PXAT 1"])
    func fieldTakenOnce(command: String) {
        #expect(run("HSET h a 1 b 2;\(command) FIELDS 2 a a") == "*2 $1 1 $-1 ")
    }

    @Test("an entry of HybridCache is its JSON, unless its sizes do not add up")
    func hybridCacheEntry() {
        let json = Array(#"{"Email":"ada@example.org"}"#.utf8)
        func read(size: Int) -> String? {
            let numbers: [UInt8] = [0, UInt8(size), 0x80, 0xd0, 0x01, 1]
            let names: [UInt8] = [1] + Array("k".utf8) + [3] + Array("tag".utf8)
            let entry =
                [3, 1] + [UInt8](repeating: 0xfb, count: 10) + numbers + names + json + [3, 1]
            let transcoder = Transcoder()
            return entry.withUnsafeBytes { bytes in
                guard (try? transcoder.read(bytes, after: [])) != nil else { return nil }
                return (try? transcoder.write(limit: 1000)).map {
                    String(decoding: $0, as: UTF8.self)
                }
            }
        }
        #expect(read(size: json.count) == String(decoding: json, as: UTF8.self))
        #expect(read(size: json.count + 1) == nil)
    }

    @Test("only a command that cannot be applied gets an error that clients repeat (W4)")
    func errorPrefixes() {
        let cluster = ThreeNodeCluster()
        _ = cluster.call([["INCR", "visits"]])
        cluster.isolated = [1, 2]
        _ = cluster.call([["INCR", "visits"]])
        cluster.advance(.seconds(6))
        let unknown = cluster.client.proceed()
        #expect(unknown.hasPrefix("-INDETERMINATE ") && unknown.contains("may have been applied"))
        _ = cluster.call([["GET", "visits"]])
        cluster.advance(.seconds(6))
        #expect(cluster.client.proceed().hasPrefix("-NOREPLICAS "))
    }
}
