/// The ACL categories that COMMAND INFO and ACL CAT report. They are those of Valkey 9.
extension RESPCommandSpec {
    /// The command's ACL categories, without the leading `@`.
    var categories: [String] {
        var categories = subjectCategories
        categories.append(Self.fastCommands.contains(name) ? "fast" : "slow")
        if Self.blockingCommands.contains(name) { categories.append("blocking") }
        if Self.dangerousCommands.contains(name) { categories.append("dangerous") }
        return categories
    }

    /// The categories that say what the command accesses. Most follow from its group.
    private var subjectCategories: [String] {
        let access = isWrite ? "write" : "read"
        switch name {
        // Valkey assigns categories to the subcommands of these commands.
        case "xgroup", "xinfo", "object", "memory", "script", "function", "pubsub", "client":
            return []
        case "sort", "sort_ro": return [access, "set", "sortedset", "list"]
        case "dbsize", "flushall", "flushdb", "grep", "explain": return ["keyspace", access]
        case "readonly", "readwrite", "asking", "command", "wait", "consistency":
            return ["connection"]
        case "monitor", "role": return ["admin"]
        default: break
        }
        switch group {
        case "generic": return ["keyspace", access]
        case "string", "bitmap", "hash", "list", "set", "sortedset", "stream", "geo", "hyperloglog":
            return [access, group]
        case "connection", "pubsub", "scripting": return [group]
        case "transactions": return ["transaction"]
        default: return []
        }
    }

    private static let fastCommands: Set<String> = [
        "get", "strlen", "exists", "type", "setnx", "getset", "getdel", "unlink", "delifeq", "incr",
        "decr", "incrby", "decrby", "incrbyfloat", "append", "getbit", "bitfield_ro", "expire",
        "pexpire", "expireat", "pexpireat", "persist", "ttl", "pttl", "expiretime", "pexpiretime",
        "getex", "hset", "hmset", "hsetnx", "hget", "hmget", "hlen", "hexists", "hstrlen", "hdel",
        "hincrby", "hincrbyfloat", "hpersist", "httl", "hexpiretime", "hpexpiretime", "hpttl",
        "hsetex", "hgetex", "hgetdel", "hexpire", "hpexpire", "hexpireat", "hpexpireat", "lpush",
        "rpush", "lpushx", "rpushx", "lpop", "rpop", "llen", "sadd", "srem", "scard", "sismember",
        "smismember", "spop", "zadd", "zincrby", "zrem", "zpopmin", "zpopmax", "zscore", "zmscore",
        "zcard", "zcount", "zlexcount", "zrank", "zrevrank", "xadd", "xdel", "xsetid", "xlen",
        "xack", "xclaim", "xautoclaim", "pfadd", "renamenx", "move", "smove", "mget", "touch",
        "bzpopmin", "bzpopmax", "publish", "spublish", "multi", "discard", "watch", "unwatch",
        "dbsize", "ping", "echo", "hello", "auth", "select", "reset", "quit", "readonly",
        "readwrite", "asking", "time", "role", "consistency",
    ]

    private static let blockingCommands: Set<String> = [
        "blpop", "brpop", "brpoplpush", "blmove", "blmpop", "bzpopmin", "bzpopmax", "bzmpop",
        "xread", "xreadgroup", "wait",
    ]

    private static let dangerousCommands: Set<String> = [
        "keys", "grep", "sort", "sort_ro", "restore", "restore-asking", "flushall", "flushdb",
        "info", "monitor",
        "role",
    ]
}
