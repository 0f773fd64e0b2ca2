import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// What a command does is one row: here for those about connections, the node or the whole cluster;
/// for those about keys in `Operation.commands` and `Workspace.commands`.
extension RESPCommandSpec {
    /// Operations that need no leader: reads of whole values, and writes that replace them.
    static let shorterWays: [String: Action] = [
        "get": { $0.read(.get, $1, node: &$2, output: $3) },
        "exists": { $0.read(.existing, $1, node: &$2, output: $3) },
        "strlen": { $0.read(.length, $1, node: &$2, output: $3) },
        "type": { $0.read(.type, $1, node: &$2, output: $3) },
        "ttl": { $0.read(.remaining(milliseconds: false), $1, node: &$2, output: $3) },
        "pttl": { $0.read(.remaining(milliseconds: true), $1, node: &$2, output: $3) },
        "expiretime": { $0.read(.expiryTime(milliseconds: false), $1, node: &$2, output: $3) },
        "pexpiretime": { $0.read(.expiryTime(milliseconds: true), $1, node: &$2, output: $3) },
        "set": { $0.set($1, node: &$2, output: &$3) },
        "setex": { $0.set(expiring: .seconds, $1, node: &$2, output: &$3) },
        "psetex": { $0.set(expiring: .milliseconds, $1, node: &$2, output: &$3) },
        "del": { $0.delete($1, node: &$2, output: $3) },
        "unlink": { $0.delete($1, node: &$2, output: $3) },
        "expire": { $0.expire(.seconds, $1, node: &$2, output: &$3) },
        "pexpire": { $0.expire(.milliseconds, $1, node: &$2, output: &$3) },
        "expireat": { $0.expire(.timeInSeconds, $1, node: &$2, output: &$3) },
        "pexpireat": { $0.expire(.timeInMilliseconds, $1, node: &$2, output: &$3) },
        "persist": { $0.persist($1, node: &$2, output: $3) },
    ]

    static let others = values + scripts + messages + transactions + aboutAll + connections + server

    private static let values: [RESPCommandSpec] = [
        RESPCommandSpec("mget", -2, "string", "The values of keys.", keys: KeyPlaces((1, -1, 1))) {
            $0.read(.values, $1, node: &$2, output: $3)
        },
        RESPCommandSpec(
            "mset", -3, "string", "Sets keys, each on its own.", write: true,
            keys: KeyPlaces((1, -1, 2))
        ) { $0.setPairs($1, node: &$2, output: &$3) },
        RESPCommandSpec("touch", -2, "generic", "How many keys exist.", keys: KeyPlaces((1, -1, 1)))
        {
            $0.read(.existing, $1, node: &$2, output: $3)
        },
    ]

    private static let scripts: [RESPCommandSpec] = [
        RESPCommandSpec(
            "eval", -3, "scripting", "Runs a Lua script in one step.", write: true,
            keys: KeyPlaces(further: .counted(2))
        ) { $0.evaluate($1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "evalsha", -3, "scripting", "Runs a script that the node knows, by its SHA-1.",
            write: true, keys: KeyPlaces(further: .counted(2))
        ) { $0.evaluate(byHash: true, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "eval_ro", -3, "scripting", "EVAL for a script that changes nothing.",
            keys: KeyPlaces(further: .counted(2))
        ) { $0.evaluate(readOnly: true, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "evalsha_ro", -3, "scripting", "EVALSHA for a script that changes nothing.",
            keys: KeyPlaces(further: .counted(2))
        ) { $0.evaluate(byHash: true, readOnly: true, $1, node: &$2, output: &$3) },
        RESPCommandSpec("script", -2, "scripting", "LOAD, EXISTS, FLUSH.") {
            $0.script($1, node: &$2, output: &$3)
        },
        RESPCommandSpec(
            "function", -2, "scripting", "LIST and FLUSH: there are none; use EVAL."
        ) { $0.function($1, output: &$3) },
    ]

    private static let messages: [RESPCommandSpec] = [
        RESPCommandSpec(
            "subscribe", -2, "pubsub", "Hears what is published to channels.",
            traits: .whileListening
        ) { $0.subscribe(to: .channel, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "psubscribe", -2, "pubsub", "Hears of all channels that match.", traits: .whileListening
        ) { $0.subscribe(to: .pattern, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "unsubscribe", -1, "pubsub", "Hears of channels no more, or of none.",
            traits: .whileListening
        ) { $0.unsubscribe(from: .channel, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "punsubscribe", -1, "pubsub", "Hears of them no more.", traits: .whileListening
        ) { $0.unsubscribe(from: .pattern, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "ssubscribe", -2, "pubsub", "Hears what SPUBLISH tells to channels.",
            traits: .whileListening
        ) { $0.subscribe(to: .shard, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "sunsubscribe", -1, "pubsub", "Hears of such channels no more, or of none.",
            traits: .whileListening
        ) { $0.unsubscribe(from: .shard, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "spublish", 3, "pubsub",
            "Tells all clients that listen with SSUBSCRIBE, at whichever node."
        ) { $0.publish(toShard: true, $1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "publish", 3, "pubsub", "Tells all clients that listen, at whichever node."
        ) { $0.publish($1, node: &$2, output: &$3) },
        RESPCommandSpec(
            "pubsub", -2, "pubsub",
            "CHANNELS, NUMSUB and NUMPAT of all nodes, SHARDCHANNELS and SHARDNUMSUB."
        ) {
            $0.pubsub($1, node: &$2, output: &$3)
        },
    ]

    private static let transactions: [RESPCommandSpec] = [
        RESPCommandSpec(
            "multi", 1, "transactions", "Keeps the commands that follow for EXEC.",
            traits: .immediate
        ) { session, _, _, output in session.multi(output: &output) },
        RESPCommandSpec(
            "exec", 1, "transactions",
            "Does them in their order: in one step when all are about one key.", traits: .immediate
        ) { $0.exec($1, node: &$2, output: &$3) },
        RESPCommandSpec("discard", 1, "transactions", "Forgets them.", traits: .immediate) {
            session, _, _, output in session.discard(output: &output)
        },
        RESPCommandSpec(
            "watch", -2, "transactions",
            "Lets EXEC do nothing when the key has changed, for transactions on that key alone.",
            keys: KeyPlaces((1, -1, 1)), traits: .immediate
        ) { $0.watch($1, node: &$2, output: &$3) },
        RESPCommandSpec("unwatch", 1, "transactions", "Forgets what was watched.") {
            session, _, _, output in
            session.watched = nil
            session.respond(&output) { $0.appendOK() }
        },
    ]

    private static let aboutAll: [RESPCommandSpec] = [
        RESPCommandSpec("dbsize", 1, "server", "How many live keys the cluster has.") {
            $0.countKeys($1, node: &$2, output: $3)
        },
        RESPCommandSpec("keys", 2, "generic", "All keys that a pattern matches.") {
            $0.listKeys($1, node: &$2, output: $3)
        },
        RESPCommandSpec("randomkey", 1, "generic", "Some key.") {
            $0.chooseKey($1, node: &$2, output: $3)
        },
        RESPCommandSpec("scan", -2, "generic", "Walks the keys: MATCH, COUNT and TYPE.") {
            $0.scan($1, node: &$2, output: &$3)
        },
        RESPCommandSpec(
            "flushall", -1, "server", "Deletes every key of the cluster.", write: true
        ) { $0.flush($1, node: &$2, output: &$3) },
        RESPCommandSpec("flushdb", -1, "server", "The same as FLUSHALL.", write: true) {
            $0.flush(onlyDatabase: true, $1, node: &$2, output: &$3)
        },
        RESPCommandSpec(
            "grep", -2, "grepvine",
            "Lines of all documents that match a pattern, and how complete they are: "
                + GrepOption.table.map { $0.name.uppercased() }.joined(separator: ", ") + "."
        ) { $0.grep($1, node: &$2, output: &$3) },
        RESPCommandSpec("explain", 2, "grepvine", "Slot, partition, owners and route of a key.") {
            $0.ask(
                Asking(.explanation, .explanation, parts: 1), $1, node: &$2, output: $3)
        },
    ]

    private static let connections: [RESPCommandSpec] = [
        RESPCommandSpec("ping", -1, "connection", "Answers PONG.", traits: .whileListening) {
            $0.ping($1, output: &$3)
        },
        RESPCommandSpec("echo", 2, "connection", "Answers its argument.") {
            session, arguments, _, output in
            session.respond(&output) { $0.appendBulk(arguments[1]) }
        },
        RESPCommandSpec("hello", -1, "connection", "Chooses the protocol, 2 or 3.") {
            $0.hello($1, $2, output: &$3)
        },
        RESPCommandSpec("auth", -2, "connection", "There are no users yet.", traits: .secret) {
            $0.auth($1, output: &$3)
        },
        RESPCommandSpec("client", -2, "connection", "About this connection.") {
            $0.client($1, node: &$2, output: &$3)
        },
        RESPCommandSpec("select", 2, "connection", "Chooses a database, 0 to 15.") {
            $0.select($1, output: &$3)
        },
        RESPCommandSpec(
            "reset", 1, "connection", "As if the connection were new.",
            traits: [.immediate, .whileListening]
        ) { session, _, node, output in session.reset(node: &node, output: &output) },
        RESPCommandSpec(
            "quit", -1, "connection", "Closes the connection.",
            traits: [.immediate, .whileListening]
        ) { session, _, _, output in
            session.respond(&output) { $0.appendOK() }
            session.isOver = true
        },
        RESPCommandSpec(
            "readonly", 1, "cluster", "Accepted; every owner answers reads.", changesNothing),
        RESPCommandSpec(
            "readwrite", 1, "cluster", "Accepted; every owner answers reads.", changesNothing),
        RESPCommandSpec("asking", 1, "cluster", "Accepted; it changes nothing.", changesNothing),
        RESPCommandSpec(
            "consistency", -1, "grepvine", "ONE, QUORUM or ALL for this connection."
        ) { $0.consistency($1, $2, output: &$3) },
    ]

    private static let changesNothing: Action = { session, _, _, output in
        session.respond(&output) { $0.appendOK() }
    }

    private static let server: [RESPCommandSpec] = [
        RESPCommandSpec("command", -1, "server", "About the commands.") {
            $0.commands($1, output: &$3)
        },
        RESPCommandSpec("info", -1, "server", "About the node.") {
            $0.info($1, $2, output: &$3)
        },
        RESPCommandSpec(
            "config", -2, "server", "GET: settings under Redis's names. SET: the few that change."
        ) { $0.config($1, node: &$2, output: &$3) },
        RESPCommandSpec("slowlog", -2, "server", "Commands whose clients waited for long.") {
            $0.slowlog($1, node: &$2, output: &$3)
        },
        RESPCommandSpec("latency", -2, "server", "How long clients waited for other owners.") {
            $0.latency($1, node: &$2, output: &$3)
        },
        RESPCommandSpec(
            "monitor", 1, "server", "Every command of this node's clients, as it comes."
        ) { session, _, node, output in
            session.log.monitor(session.id, isOn: true)
            session.respond(&output) { $0.appendOK() }
        },
        RESPCommandSpec("acl", -2, "server", "There is one user, who may do everything.") {
            $0.access($1, output: &$3)
        },
        RESPCommandSpec("module", -2, "server", "LIST: there are none.") {
            $0.module($1, output: &$3)
        },
        RESPCommandSpec(
            "wait", 3, "generic", "How many other owners have what was written before, at least."
        ) { session, _, node, output in session.wait(node, output: &output) },
        RESPCommandSpec("time", 1, "server", "The node's wall clock.") {
            session, _, node, output in session.time(node, output: &output)
        },
        RESPCommandSpec("role", 1, "server", "master: every node is equal.") {
            session, _, _, output in
            session.respond(&output) {
                $0.appendArrayHeader(3)
                $0.appendBulk("master")
                $0.appendInteger(0)
                $0.appendArrayHeader(0)
            }
        },
        RESPCommandSpec(
            "cluster", -2, "cluster",
            "SLOTS, SHARDS, NODES, INFO, MYID, KEYSLOT, COUNTKEYSINSLOT, GETKEYSINSLOT."
        ) { $0.cluster($1, node: $2, output: &$3) },
    ]
}
