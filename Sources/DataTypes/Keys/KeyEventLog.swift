package import GrepvineDistCore

/// The keyspace events of the commands in one evaluation of a round or transaction, in order and
/// under Valkey's names. A log exists only while some node has a subscriber.
///
/// `@unchecked Sendable`: a log belongs to one evaluation, which runs on one thread.
package final class KeyEventLog: @unchecked Sendable {
    /// Whether only the events `del` and `expired` are kept.
    package let onlyRemovals: Bool
    /// Whether the running transaction has no events.
    package var isMuted = false
    private var events: [(key: GrepvineKey, name: String)] = []

    /// The most events that one evaluation can have.
    package static let maxCount = 10_000

    package init(onlyRemovals: Bool) { self.onlyRemovals = onlyRemovals }

    package static func isRemoval(_ name: String) -> Bool { ["del", "expired"].contains(name) }

    package var count: Int { events.count }

    /// The names of each key's events; nil if there were too many to keep.
    package var names: [GrepvineKey: [String]]? {
        guard events.count <= Self.maxCount else { return nil }
        return events.reduce(into: [:]) { $0[$1.key, default: []].append($1.name) }
    }

    /// Forgets the events of commands that were undone.
    package func truncate(to count: Int) { events.removeLast(events.count - count) }

    func add(_ names: [String], of key: [UInt8]) {
        guard !isMuted, !InternalKey.contains(key), !TagKey.contains(key) else { return }
        for name in names where events.count <= Self.maxCount {
            if !onlyRemovals || Self.isRemoval(name) { events.append((GrepvineKey(key), name)) }
        }
    }

    /// Returns the events of a write that replaces a value whatever it was.
    package static func names(ofSetting type: GrepvineContentType, hasExpiry: Bool) -> [String] {
        type.isCollection ? ["restore"] : hasExpiry ? ["set", "expire"] : ["set"]
    }

    /// Adds the events of a mutation that was written.
    package func add(_ mutation: Mutation, of key: GrepvineKey, existed: Bool, _ new: StoredValue?)
    {
        guard let new else {
            if existed { add([mutation.change == .delete ? "del" : "expired"], of: key.bytes) }
            return
        }
        guard mutation.change != .expire else {
            return add([new.expiry == nil ? "persist" : "expire"], of: key.bytes)
        }
        let hasExpiry = new.expiry != nil && mutation.expiration != .keep
        add(Self.names(ofSetting: new.contentType, hasExpiry: hasExpiry), of: key.bytes)
    }
}

/// Commands on one key.
extension KeyEventLog {
    /// The state of a key before a command.
    struct Before {
        fileprivate let exists: Bool
        /// The value, if the reply does not show whether the command has changed it. Keeping it
        /// makes the command copy the value.
        fileprivate let value: StoredValue?
        fileprivate let streamLength: Int
    }

    func before(_ command: CommandDefinition, _ value: StoredValue?) -> Before {
        guard let value else { return Before(exists: false, value: nil, streamLength: 0) }
        let rule = command.eventRule
        let compares =
            rule.compares && !(onlyRemovals && command.collection != nil) || command.group == "json"
        var streamLength = 0
        if case .addEntry = rule, !onlyRemovals { streamLength = ValueSize(of: value).elements }
        return Before(exists: true, value: compares ? value : nil, streamLength: streamLength)
    }

    /// Adds the events of a write command that has succeeded.
    func add(
        _ command: CommandDefinition, _ arguments: CommandArguments, replying reply: CommandReply,
        from before: Before, to value: StoredValue?, _ context: AtomicCommand.Context
    ) {
        let exists = if case .some = value { true } else { false }
        guard exists ? !onlyRemovals : before.exists else { return }
        var names = Self.names(of: command, arguments, reply, before, value, context)
        if !exists, let last = names.last, !Self.isRemoval(last) { names.append("del") }
        add(names, of: context.key)
    }

    private static func names(
        of command: CommandDefinition, _ arguments: CommandArguments, _ reply: CommandReply,
        _ before: Before, _ value: StoredValue?, _ context: AtomicCommand.Context
    ) -> [String] {
        let exists = if case .some = value { true } else { false }
        var hasChanged: Bool { !exists || before.value != value }
        var didWork: Bool { reply.showsEffect }
        func event(_ name: String, if condition: Bool) -> [String] { condition ? [name] : [] }
        func has(_ option: String, from first: Int) -> Bool {
            (first..<max(first, arguments.count)).contains { (try? arguments.option($0)) == option }
        }
        switch command.eventRule {
        case .always(let names): return names
        case .ifEffective(let name): return event(name, if: didWork)
        case .ifChanged(let name): return event(name, if: hasChanged)
        case .set:
            let isConditional = ["NX", "XX", "IFEQ"].contains { has($0, from: 2) }
            guard reply == .ok || !isConditional || hasChanged else { return [] }
            guard let value else { return ["expired"] }
            let hasExpiry = value.expiry != nil && !has("KEEPTTL", from: 2)
            return Self.names(ofSetting: .bytes, hasExpiry: hasExpiry)
        case .delete: return event("del", if: !exists)
        case .expire: return event(exists ? "expire" : "expired", if: didWork)
        case .getWithExpiry:
            if has("PERSIST", from: 1) { return event("persist", if: hasChanged) }
            return event(exists ? "expire" : "expired", if: arguments.count > 1)
        case .restore: return [exists ? "restore" : "del"]
        case .expireFields:
            return event(reply.elements.contains(.integer(2)) ? "hexpired" : "hexpire", if: didWork)
        case .setFields: return didWork ? ["hset"] + fieldEvents(arguments, context) : []
        case .getFields:
            let names = didWork ? fieldEvents(arguments, context) : []
            return names == ["hpersist"] && !hasChanged ? [] : names
        case .addScore(let alwaysIncrements):
            let increments = if case .double = reply { true } else { alwaysIncrements }
            return event(increments ? "zincr" : "zadd", if: hasChanged)
        case .addEntry:
            let length = value.map { ValueSize(of: $0).elements } ?? 0
            return didWork ? ["xadd"] + event("xtrim", if: length <= before.streamLength) : []
        case .fill:
            guard reply == .ok else { return [] }
            guard let value else { return ["del"] }
            return Self.names(ofSetting: .bytes, hasExpiry: value.expiry != nil)
        }
    }

    /// Returns the event of the option of HSETEX or HGETEX that changes expiries, if there is one.
    private static func fieldEvents(_ arguments: CommandArguments, _ context: AtomicCommand.Context)
        -> [String]
    {
        for index in 1..<arguments.count {
            guard let option = try? arguments.option(index), option != "FIELDS" else { break }
            if option == "PERSIST" { return ["hpersist"] }
            guard ["EX", "PX", "EXAT", "PXAT"].contains(option),
                let time = try? AtomicCommand.fieldExpiry(option, arguments, at: index + 1, context)
            else { continue }
            return [time <= context.now ? "hexpired" : "hexpire"]
        }
        return []
    }
}

/// Commands on several keys. Those that pop or push have the events of these steps.
extension KeyEventLog {
    /// Adds the event of a key whose value a command replaces.
    func add(
        _ command: ArgumentVector, of key: [UInt8], from old: StoredValue?, to new: StoredValue?
    ) {
        let exists = if case .some = new { true } else { false }
        let name: String
        switch ReplacementEventRule(of: command) {
        case .silent: return
        case .renames:
            guard command[1] != command[2] else { return }
            name = exists ? "rename_to" : "rename_from"
        case .moves(let from, let to): name = exists ? to : from
        case .changesGroup:
            let subcommand = String(decoding: command[1], as: UTF8.self).lowercased()
            guard subcommand == "setid" || old != new else { return }
            name = "xgroup-" + subcommand
        case .stores(let stored):
            if !exists, case .none = old { return }
            name = exists ? stored : "del"
        }
        add([name], of: key)
    }
}

extension CommandReply {
    /// Whether the reply to a write has a positive count, an element or a status.
    fileprivate var showsEffect: Bool {
        switch self {
        case .null, .error: false
        case .integer(let count): count > 0
        case .ok, .status, .bytes, .double: true
        case .byProtocol(let reply, _): reply.showsEffect
        case .array, .map, .pairs, .streams, .set, .packed: elements.contains { $0.showsEffect }
        }
    }
}
