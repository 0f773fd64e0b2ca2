package import GrepvineDistCore

/// The table of commands that can run in a transaction.
extension Workspace {
    static let table: [String: ProgramCommand.Function] = Dictionary(
        uniqueKeysWithValues: (commands + common).map { ($0.name, $0.function) })

    /// The arity of each command by name, in the format of `CommandDefinition.arity`.
    static let arities: [String: Int] = Dictionary(
        uniqueKeysWithValues: Operation.commands.map { ($0.name, $0.arity) }
    ).merging((commands + common).map { ($0.name, $0.arity) }) { $1 }

    private static let keyPlaces: [String: KeyPlaces] = Dictionary(
        uniqueKeysWithValues: Operation.commands.map { ($0.name, $0.keys.places) }
    ).merging((commands + common).map { ($0.name, $0.keys) }) { $1 }

    /// Returns the positions of the keys among a command's arguments.
    package static func keyPlaces(
        of command: [[UInt8]], withPatterns: Bool = false
    ) -> [Int] {
        let name = String(decoding: command[0], as: UTF8.self).lowercased()
        guard let places = keyPlaces[name] else { return [] }
        return withPatterns
            ? places.allWithPatterns(in: command) : places.all(in: command.count) { command[$0] }
    }

    private static let writing: Set<String> = Set(
        Operation.commands.filter(\.isWrite).map(\.name)
            + (commands + common).filter(\.isWrite).map(\.name))

    static func mayWrite(_ command: [[UInt8]]) -> Bool {
        writing.contains(String(decoding: command[0], as: UTF8.self).lowercased())
    }

    /// Maximum length of a Pub/Sub channel name, in bytes. Longer names cannot be sent between
    /// nodes.
    package static let longestChannel = 65_535

    /// A pattern that matches the keys of all databases except 0. If there are none, FLUSHDB on
    /// database 0 can flush the entire store at once.
    package static let otherDatabases = "@db*"
    /// The internal name of FLUSHDB. The leading space keeps it apart from FLUSHDB itself, which is
    /// not allowed in a transaction or script.
    package static let emptying = " flushdb"
    package static let isOnlyDatabase = OperationReply.status("there is no other database")
    /// The number of keys that FLUSHDB deletes per transaction.
    private static let deletedAtOnce = 2_000
    package static let isNotDone = OperationReply.status("there are more keys")

    /// Returns whether a transaction can contain the command. The name must be in lower case.
    package static func knows(_ name: String) -> Bool {
        table[name] != nil || Operation.isKnown(name)
    }

    /// The commands that run as their own transaction when a client sends them.
    package static let commands: [ProgramCommand] =
        keyCommands + listCommands + setCommands + sortedSetCommands + streamCommands
        + geoCommands + estimateCommands + textCommands + sortingCommands + bitmapCommands
        + objectCommands

    /// The commands that need this implementation only inside a transaction or script. Sent on
    /// their own, they take a different path.
    private static let common: [ProgramCommand] = [
        each("del"), each("unlink"), each("exists", write: false),
        each("touch", as: "exists", write: false),
        ProgramCommand("mget", -2, (1, -1, 1), "string", "", write: false) {
            (space, words) throws(OperationError) in
            var replies: [OperationReply] = []
            for key in words.rest(1) {
                let value = try space.value(of: key)
                replies.append(
                    value?.contentType.isCollection == true
                        ? .null : value.map { .bytes($0.bytes) } ?? .null)
            }
            return .array(replies)
        },
        ProgramCommand("mset", -3, (1, -1, 2), "string", "") {
            (space, words) throws(OperationError) in
            try setAll(&space, words)
            return .ok
        },
        ProgramCommand("keys", 2, (0, 0, 0), "generic", "", write: false) {
            (space, words) throws(OperationError) in
            let names = try space.keys(matching: try words[1])
            // Prefetch the keys, because a script that lists keys usually deletes them next.
            if names.count <= 1000 { try space.prepare(names) }
            return .array(names.map { .bytes(space.name(of: $0)) })
        },
        ProgramCommand("scan", -2, (0, 0, 0), "generic", "", write: false, scan),
        ProgramCommand("dbsize", 1, (0, 0, 0), "server", "", write: false) {
            (space, _) throws(OperationError) in
            .integer(Int64(try space.keys(matching: [UInt8(ascii: "*")]).count))
        },
        ProgramCommand("randomkey", 1, (0, 0, 0), "generic", "", write: false) {
            (space, _) throws(OperationError) in
            let names = try space.keys(matching: [UInt8(ascii: "*")])
            let place = Int(space.context.now.milliseconds * 1000 + space.context.microseconds)
            return names.isEmpty ? .null : .bytes(space.name(of: names[place % names.count]))
        },
        ProgramCommand(emptying, -1, (0, 0, 0), "server", "") {
            (space, words) throws(OperationError) in
            let isFirst = words.count == 1
            if isFirst, try space.keys(matching: Array(otherDatabases.utf8)).isEmpty {
                return isOnlyDatabase
            }
            let names = try space.keys(matching: [UInt8(ascii: "*")])
            try space.prepare(names.prefix(deletedAtOnce))
            for key in names.prefix(deletedAtOnce) { try space.set(key.bytes, to: nil) }
            return names.count > deletedAtOnce ? isNotDone : .ok
        },
        ProgramCommand("time", 1, (0, 0, 0), "server", "", write: false) {
            (space, _) throws(OperationError) in
            let (seconds, rest) = space.context.now.milliseconds
                .quotientAndRemainder(dividingBy: 1000)
            return .array([
                .text(String(seconds)), .text(String(rest * 1000 + space.context.microseconds)),
            ])
        },
        ProgramCommand("publish", 3, (0, 0, 0), "pubsub", "") {
            (space, words) throws(OperationError) in
            let channel = try words[1]
            guard channel.count <= longestChannel else {
                throw OperationError(text: "ERR a channel has at most \(longestChannel) bytes")
            }
            space.messages.append((channel, try words[2]))
            return .integer(0)
        },
        ProgramCommand("ping", -1, (0, 0, 0), "connection", "", write: false) {
            (_, words) throws(OperationError) in
            words.count > 1 ? .bytes(try words[1]) : .status("PONG")
        },
        ProgramCommand("echo", 2, (0, 0, 0), "connection", "", write: false) {
            (_, words) throws(OperationError) in .bytes(try words[1])
        },
    ]

    /// Implements SCAN in a transaction. It returns keys in the order of their name hashes, in
    /// pages of at least 1,000. The cursor is the hash at which to resume, so a script can continue
    /// the scan in a later call.
    private static func scan(
        _ space: inout Workspace, _ words: Arguments
    ) throws(OperationError) -> OperationReply {
        guard let start = NamePlace(cursor: try words[1]) else {
            throw OperationError(text: "ERR invalid cursor")
        }
        var most = 1000
        var pattern = [UInt8(ascii: "*")]
        var type: String?
        var place = 2
        while place < words.count {
            let value = try words[place + 1]
            switch try words.option(place) {
            case "MATCH": pattern = value
            case "TYPE": type = String(decoding: value, as: UTF8.self).lowercased()
            case "COUNT": most = max(most, try words.count(place + 1))
            default: throw .syntax
            }
            place += 2
        }
        var found: [OperationReply] = []
        var keys = try space.keys(matching: pattern).map { (place: NamePlace($0.bytes), key: $0) }
            .filter { $0.place >= start }
        keys.sort { $0 < $1 }
        // Keys with the same hash must be on the same page.
        let next = keys.dropFirst(most).first { $0.place != keys[most - 1].place }?.place
        let names = keys.filter { key in next.map { key.place < $0 } ?? true }.map(\.key)
        if type != nil { try space.prepare(names) }
        for key in names {
            if let type, try space.value(of: key.bytes)?.contentType.redisName != type { continue }
            found.append(.bytes(space.name(of: key)))
        }
        return .array([.bytes(next?.written ?? [UInt8(ascii: "0")]), .array(found)])
    }

    private static func each(
        _ name: String, as operation: String? = nil, write: Bool = true
    ) -> ProgramCommand {
        ProgramCommand(name, -2, (1, -1, 1), "generic", "", write: write) {
            (space, words) throws(OperationError) in
            var count: Int64 = 0
            for key in words.rest(1) {
                var value = try space.value(of: key)
                let reply = Operation(operation ?? name).apply(to: &value, space.context)
                if case .integer(let number) = reply { count += number }
                try space.set(key, to: value)
            }
            return .integer(count)
        }
    }

    static func setAll(
        _ space: inout Workspace, _ words: Arguments
    ) throws(OperationError) {
        try words.areInPairs()
        for index in stride(from: 1, to: words.count, by: 2) {
            try space.set(try words[index], to: StoredValue(try words[index + 1]))
        }
    }
}
