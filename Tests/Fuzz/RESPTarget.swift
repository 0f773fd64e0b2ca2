import GrepvineDistCore

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Sends each part to a Redis connection, as raw bytes or as the words of one command.
enum RESPTarget: FuzzTarget {
    private static let raw: UInt8 = 1
    private static let threeNodes: UInt8 = 2
    private static let clusterMode: UInt8 = 4
    /// The node requires a login, and the connection starts without one.
    private static let secure: UInt8 = 8
    /// With `secure`, the connection starts as a user who may use only some keys.
    private static let restricted: UInt8 = 16

    static func run(_ input: FuzzInput) {
        let cluster = FuzzCluster.shared(
            FuzzCluster.Shape(
                hasThreeNodes: input.has(threeNodes),
                respMode: input.has(clusterMode) ? .cluster : .proxy, isSecure: input.has(secure)))
        let client = cluster.connect(asUser: input.has(secure) && input.has(restricted))
        func send(_ bytes: [UInt8]) {
            _ = client.send(bytes)
            for _ in 0..<6 where client.unread > 0 || !client.session.isIdle {
                cluster.exchange()
                _ = client.proceed()
            }
        }
        // A value of another type from an earlier input would stop most commands early.
        if !input.has(secure) { send(Array("DEL a\r\nDEL b\r\n".utf8)) }
        if input.has(secure), input.has(restricted) { send(Array("DEL a\r\n".utf8)) }
        for part in input.parts where !client.session.isClosing {
            send(input.has(raw) ? part : command(words: part))
        }
        if !client.session.isIdle {
            cluster.advance(.milliseconds(150))
            _ = client.proceed()
        }
        cluster.close(client.session.id)
    }

    /// Encodes words as a command. The words `@0` to `@9` stand for arguments of 65,530 to 65,539
    /// bytes, around the limit of 16-bit lengths, and `@@` for an empty argument.
    static func command(words: [UInt8]) -> [UInt8] {
        command(
            words.split(separator: UInt8(ascii: " ")).map { word in
                guard word.count == 2, word.first == UInt8(ascii: "@"), let last = word.last
                else { return Array(word) }
                guard (48...57).contains(last) else { return [] }
                return [UInt8](repeating: UInt8(ascii: "k"), count: 65_530 + Int(last - 48))
            })
    }

    static func command(_ arguments: [[UInt8]]) -> [UInt8] {
        arguments.reduce(into: Array("*\(arguments.count)\r\n".utf8)) {
            $0 += Array("$\($1.count)\r\n".utf8) + $1 + [13, 10]
        }
    }

    /// Sequences of commands that leave a value of each type, or a connection in each state.
    static let sessions = [
        "SET a 12 EX 100;INCRBYFLOAT a 1.5;GETRANGE a 0 -1;BITFIELD a INCRBY u8 0 1;GET a",
        "RPUSH a 3 1 2;LPOS a 1 RANK -1;SORT a BY w* GET # LIMIT 0 2 STORE b;BLPOP a b 1",
        "HSET a f 1 g 2;HEXPIRE a 100 FIELDS 1 f;HRANDFIELD a -3 WITHVALUES;HSCAN a 0 MATCH f*",
        "SADD a 1 2 x;SADD b 2;SINTERSTORE c a b;SPOP a 2;COPY b a DB 1 REPLACE;RENAME b c",
        "ZADD a 1 x 2 y;ZRANGE a (1 +inf BYSCORE LIMIT 0 1;ZUNIONSTORE b 2 a a WEIGHTS 1 2",
        "GEOADD a 13 38 x 15 37 y;GEOSEARCH a FROMMEMBER x BYRADIUS 500 km ASC WITHDIST",
        "XADD a 1-1 f v;XGROUP CREATE a g 0;XREADGROUP GROUP g c STREAMS a >;XAUTOCLAIM a g d 0 0",
        "PFADD a x y;PFMERGE b a;PFCOUNT a b;DUMP a", "MSET a 1 b 2;MGET a b;KEYS *;DEL a b",
        "WATCH a;MULTI;SET a 1;SELECT 2;INCR b;EXEC;FLUSHDB;SCAN 0 COUNT 5",
        "HELLO 3;SUBSCRIBE a;PSUBSCRIBE a*;PUBLISH a x;PUBSUB CHANNELS;RESET",
        "EVAL return{redis.call('incr',KEYS[1]),ARGV[1]} 1 a x;SCRIPT LOAD return(1)",
        "SET a text;GREP t.x IGNORECASE;INFO;CLIENT LIST;CLUSTER SLOTS;CONFIG GET *",
        "ACL SETUSER u on ~a* %R~b* &c* +@read (+set ~d);ACL GETUSER u;ACL LOG;ACL DELUSER u",
        "AUTH \(FuzzCluster.token);ACL WHOAMI;GET b;SET b 1;HELLO 3 AUTH ann wrong",
        #"JSON.SET a $ {"b":[1]};JSON.MERGE a $ {"c":2};JSON.NUMINCRBY a $..c 1;JSON.DEL a $.b[0]"#,
        #"SET a {"t":1,"b":"x"};JSON.GET a INDENT _ $.b .t;GREP x TIMEFIELD t SORT time FIELDS b"#,
        #"HSET a t 1 b {"c":1};GREP @@ JSONPATH $.b.c==1 TIMEFIELD t COUNTBY 1h"#,
        "SET @5 @6;HSET a @5 @6;SADD b @6",
    ].map { $0.split(separator: ";").map(String.init) }

    static var seeds: [[UInt8]] {
        let commands = RESPCommandSpec.table.map { spec in
            ([spec.name] + "a 1 2 b 3 4 5 6".words.prefix(abs(spec.arity) - 1))
                .joined(separator: " ")
        }
        let modes = [0, threeNodes, secure, secure | restricted]
        let bytes = ["*2\r\n$3\r\nGET\r\n$1", "\r\na\r\nSET a \"\\x41\"\r\n"]
        return commands.map { FuzzInput.seed(0, text: [$0]) }
            + sessions.flatMap { session in modes.map { FuzzInput.seed($0, text: session) } }
            + modes.map { FuzzInput.seed($0 | raw, text: bytes) }
    }

    static var dictionary: [String] {
        let arguments = """
            a b 0 1 -1 1-1 > $ * + - ( [a # @@ @0 @4 @5 @6 EX PX NX XX GT CH INCR GET SET u8 i64
            MATCH COUNT LIMIT BY STORE STREAMS GROUP BLOCK MAXLEN ~ MKSTREAM CREATE FIELDS WEIGHTS
            AGGREGATE WITHSCORES LEFT BEFORE REV BYSCORE BYLEX OVERFLOW FAIL NOT USAGE ENCODING HELP
            KILL ID TYPE 1e308 5e-324 inf -inf nan 9223372036854775807 -9223372036854775808
            4294967296 18446744073709551615-18446744073709551615
            """
        return RESPCommandSpec.table.map { "\n--\n\($0.name) a " }
            + arguments.words.map { " \($0) " } + ["\r\n", "*3\r\n", "$1\r\n"]
    }
}
