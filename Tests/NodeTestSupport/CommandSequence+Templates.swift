extension CommandSequence {
    /// Command templates by data type. The first of each group creates a value on which the others
    /// succeed. A word is a placeholder, a literal, or several of them separated by `|`.
    static let groups: [[[String]]] = texts.map { (text: String) -> [[String]] in
        text.split { $0 == ";" || $0 == "\n" }.map { words(String($0)) }
    }

    /// The values of the placeholders. The first is ordinary, and most others are extreme.
    static let placeholders: [String: [String]] = [
        "key": ["a", "a", "a", "b"], "other": ["b", "a"], "int": integers, "float": floats,
        "member": ["x", "x", "x", "y", "7", "", "\t\\\n", String(repeating: "m", count: 400)],
        "id": words("1-1 0 2 - + $ (1-1 1-* \(UInt64.max)-* \(UInt64.max)-\(UInt64.max)"),
        "lon": words("13 -167 0 180 -180"), "lat": words("38 -38 0 85.05112878 -85.05112878"),
        "unit": words("km m ft mi"), "width": words("u8 i1 u1 i63 u63 i64"),
        "with": words("WITHHASH WITHDIST WITHCOORD DESC"), "expiry": words("EX PX EXAT PXAT"),
        "line": [
            "x\t1\n", "", "\n", "x", "\\", "\tx\n", "x\tnan\n", "y\t-inf\n", "9-9\tf\n", "@\n",
            "x\t1\t\(Int64.max)\t\(Int64.min)\n", "@gone\t\(Int64.max)\n", "@group\tg\\t0-0\\n\n",
            "@1-1\t\(Int64.min) \(Int64.max) x\n",
            (0..<80).map { "\($0 % 40)\t\($0 % 3)\n" }.joined(),
        ],
    ]

    static let integers = words(
        """
        1 0 -1 2 -2 3 100 2147483648 4294967296 4611686018427387904 9223372036854775
        9223372036854775806 9223372036854775807 -9223372036854775807 -9223372036854775808
        """)

    static let floats = words(
        """
        1 0 -0 -1.5 inf -inf nan 1e19 -1e19 1.7e308 -1.7e308 5e-324 4503599627370495
        9223372036854775807 0.00000000000000001 1e-9223372036854775808 0e9223372036854775807
        """)

    /// Enough arguments for a collection to be split into chunks.
    private static let many = (10_000..<10_080).map { String($0) }.joined(separator: " ")

    private static let texts: [String] = [
        """
        SET key int|float|member;SET key int expiry int;GETEX key expiry int;APPEND key int
        SETEX|PSETEX key int float;INCRBY|DECRBY key int;INCRBYFLOAT key float
        GETRANGE key int int;SETRANGE key int member;LCS key other IDX MINMATCHLEN int
        SETBIT key int 1|0;GETBIT key int;BITCOUNT key int int BIT|BYTE
        BITPOS key 0|1 int int BIT|BYTE;BITOP AND|OR|XOR other key key
        BITFIELD key OVERFLOW WRAP|SAT|FAIL INCRBY|SET width int int
        EXPIRE|PEXPIRE|EXPIREAT|PEXPIREAT key int;TTL|PTTL|EXPIRETIME|PEXPIRETIME key
        DUMP|PERSIST|DEL|GET key;RENAME|COPY key other;MEMORY USAGE key;SCAN 0|int COUNT int
        GREP member CONTEXT|LIMIT|MAX int
        EVAL redis.call('restore',KEYS[2],ARGV[1],redis.call('dump',KEYS[1])) 2 key other int
        EVAL return{ARGV[1]*ARGV[2],{double=ARGV[1]/ARGV[2]}} 0 float float
        """,
        """
        PFADD key member;PFCOUNT key other;PFMERGE other key
        EVAL redis.call('set',KEYS[1],'HYLL'..('\\0'):rep(12)..string.char(ARGV[1]):rep(12288)) \
        1 key 0|1|207|255
        """,
        """
        HSET key member int|float;HSET key \(many);HINCRBY key member int
        HINCRBYFLOAT key member float;HRANDFIELD key int WITHVALUES;HSCAN key int COUNT int
        HEXPIRE|HPEXPIRE|HEXPIREAT|HPEXPIREAT key int FIELDS 1|int member
        HTTL|HPTTL|HEXPIRETIME|HPERSIST|HGETDEL key FIELDS 1 member;HGETALL|HLEN key
        HSETEX key expiry int FIELDS 1 member int;HGETEX key expiry int FIELDS 1 member
        HDEL|HMGET key member member
        """,
        """
        RPUSH|LPUSH key float member;RPUSH key \(many);LPOP|RPOP|LINDEX key int
        LRANGE|LTRIM key int int;LSET|LREM key int member;LINSERT key BEFORE|AFTER member float
        LPOS key member RANK int COUNT int MAXLEN int;LMPOP 1|int key LEFT|RIGHT COUNT int
        BLMOVE key other LEFT|RIGHT LEFT|RIGHT float;SORT key LIMIT int int ALPHA|DESC STORE other
        """,
        """
        SADD key member float;SADD key \(many);SPOP|SRANDMEMBER key int;SSCAN key int COUNT int
        SREM|SMISMEMBER key member member;SMOVE key other member
        SUNIONSTORE|SINTERSTORE|SDIFFSTORE other key other;SINTERCARD 2|int key other LIMIT int
        """,
        """
        ZADD key float member;ZADD key \(many);ZINCRBY key float member
        ZPOPMIN|ZPOPMAX|ZRANDMEMBER key int;ZRANGE|ZREVRANGE|ZREMRANGEBYRANK key int int
        ZRANGEBYSCORE|ZREVRANGEBYSCORE key float float WITHSCORES LIMIT int int
        ZCOUNT|ZREMRANGEBYSCORE key float float;ZRANGEBYLEX key -|[x +|(y LIMIT int int
        ZRANK|ZREVRANK|ZSCORE|ZREM key member;ZRANGESTORE other key int int
        ZUNIONSTORE|ZINTERSTORE other 2 key other WEIGHTS float float AGGREGATE SUM|MIN|MAX
        BZMPOP float 1|int key MIN|MAX COUNT int;ZSCAN key int COUNT int
        GEOADD key lon lat member;GEODIST key member member unit;GEOPOS|GEOHASH key member
        GEOSEARCH key FROMMEMBER member BYRADIUS float unit with
        GEOSEARCH key FROMMEMBER member BYBOX float float unit with COUNT int
        GEORADIUSBYMEMBER key member float unit with;GEORADIUS key lon lat 30000|float unit with
        GEOSEARCHSTORE other key FROMLONLAT lon lat BYRADIUS float unit STOREDIST|ASC
        """,
        """
        EVAL redis.call('xadd',KEYS[1],ARGV[1],'f','v')\
        redis.call('xgroup','create',KEYS[1],'g',0)\
        redis.call('xreadgroup','group','g','x','streams',KEYS[1],'>') 1 key id
        XADD key *|id f member;XADD key * \(many);XADD key MAXLEN ~ int LIMIT int *|id f v
        XTRIM key MAXLEN|MINID int|id;XDEL key id;XRANGE|XREVRANGE key id id COUNT int
        XSETID key id ENTRIESADDED int MAXDELETEDID id;XREAD COUNT int BLOCK int STREAMS key 0|id
        XGROUP SETID|CREATE key g id ENTRIESREAD int;XGROUP DELCONSUMER key g member
        XREADGROUP GROUP g member COUNT int STREAMS key >|id;XACK key g id;XPENDING key g
        XPENDING key g IDLE int id id int;XAUTOCLAIM key g member int id COUNT int
        XCLAIM key g member int id IDLE|TIME|RETRYCOUNT int FORCE|JUSTID
        XINFO STREAM key FULL COUNT int;XINFO GROUPS|STREAM key;XINFO CONSUMERS key g
        """,
        "\(store) key 16|17|18|19|20|26 line line line line",
    ]

    private static func words(_ text: String) -> [String] {
        text.split { $0 == " " || $0 == "\n" }.map { String($0) }
    }
}
