import GrepvineDistCore

/// How `KeyEventLog` derives the keyspace events of a command on one key.
enum KeyEventRule {
    /// These events after every success.
    case always([String])
    /// This event if the reply shows an effect.
    case ifEffective(String)
    /// This event if the value differs from the earlier one.
    case ifChanged(String)
    /// An event that depends on the options, the reply or the new value.
    case set, delete, expire, getWithExpiry, restore, fill
    case expireFields, setFields, getFields
    case addScore(alwaysIncrements: Bool)
    case addEntry

    /// Whether the rule needs the value from before the command.
    var compares: Bool {
        switch self {
        case .ifChanged, .set, .getWithExpiry, .getFields, .addScore: true
        default: false
        }
    }
}

extension CommandDefinition {
    /// An event has the name of its command, unless Valkey names it otherwise.
    var eventRule: KeyEventRule {
        if let rule = Self.eventRules[name] { return rule }
        // The commands inside a batch or an attempt have their own events.
        if traits.contains(.isOperation) { return .always([]) }
        return group == "json" ? .ifChanged(name) : .ifEffective(name)
    }

    private static let eventRules = table(of: [
        (["set"], KeyEventRule.set),
        (["setex", "psetex"], .always(["set", "expire"])),
        (["getset"], .always(["set"])),
        (["setnx"], .ifEffective("set")),
        (["getdel", "delifeq", "del", "unlink"], .delete),
        (["incr", "decr", "incrby", "decrby"], .always(["incrby"])),
        (["append"], .always(["append"])),
        (["setrange"], .ifChanged("setrange")),
        (["setbit", "bitfield"], .ifChanged("setbit")),
        (["expire", "pexpire", "expireat", "pexpireat"], .expire),
        (["getex"], .getWithExpiry),
        (["restore", "restore-asking"], .restore),
        (["lpushx"], .always(["lpush"])),
        (["rpushx"], .always(["rpush"])),
        (["hset"], .always(["hset"])),
        (["hincrby"], .always(["hincrby"])),
        (["hmset", "hsetnx"], .ifEffective("hset")),
        (["hgetdel"], .ifEffective("hdel")),
        (["hexpire", "hpexpire", "hexpireat", "hpexpireat"], .expireFields),
        (["hsetex"], .setFields),
        (["hgetex"], .getFields),
        (["zadd", "geoadd"], .addScore(alwaysIncrements: false)),
        (["zincrby"], .addScore(alwaysIncrements: true)),
        (["xadd"], .addEntry),
        (["xack", "xclaim", "xautoclaim"], .always([])),
        ([KeyOperation.removeExpiredFields.rawValue], .ifEffective("hexpired")),
        ([KeyOperation.removeListElements.rawValue], .ifEffective("lrem")),
        ([KeyOperation.upload.rawValue], .always(["restore"])),
        ([KeyOperation.fill.rawValue], .fill),
    ])
}

/// How `KeyEventLog` derives the event of a key whose value a command on several keys replaces.
enum ReplacementEventRule {
    case silent
    /// This event, or `del` if the key is removed.
    case stores(String)
    /// These events for the source and the destination.
    case moves(from: String, to: String)
    /// Like `moves`, but a key that is its own destination has no event.
    case renames
    /// The name of the subcommand.
    case changesGroup

    init(of command: ArgumentVector) { self = Self.rules[command.name] ?? .stores(command.name) }

    private static let rules = table(of: [
        (["flushdb", "flushall", "xreadgroup"], ReplacementEventRule.silent),
        (["rename", "renamenx"], .renames),
        (["move"], .moves(from: "move_from", to: "move_to")),
        (["copy"], .moves(from: "copy_to", to: "copy_to")),
        (["xgroup"], .changesGroup),
        (["mset", "msetnx", "bitop"], .stores("set")),
        (["pfmerge"], .stores("pfadd")),
        (["sort"], .stores("sortstore")),
        (["georadius", "georadiusbymember"], .stores("georadiusstore")),
    ])
}

private func table<Rule>(of rows: [([String], Rule)]) -> [String: Rule] {
    Dictionary(uniqueKeysWithValues: rows.flatMap { names, rule in names.map { ($0, rule) } })
}
