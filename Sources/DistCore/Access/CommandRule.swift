/// The ACL categories of a command, as in Redis and Valkey.
package struct CommandCategories: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Looks up a category by its name without the `@`.
    package init?(name: String) {
        guard let index = Self.names.firstIndex(of: name) else { return nil }
        rawValue = 1 << index
    }

    /// The names of all categories, in the order of their bits.
    package static let names = [
        "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
        "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
        "connection", "transaction", "scripting", "json",
    ]

    package var names: [String] {
        Self.names.indices.filter { rawValue & (1 << $0) != 0 }.map { Self.names[$0] }
    }

    package static let keyspace = Self(rawValue: 1 << 0)
    package static let read = Self(rawValue: 1 << 1)
    package static let write = Self(rawValue: 1 << 2)
    package static let set = Self(rawValue: 1 << 3)
    package static let sortedSet = Self(rawValue: 1 << 4)
    package static let list = Self(rawValue: 1 << 5)
    package static let hash = Self(rawValue: 1 << 6)
    package static let string = Self(rawValue: 1 << 7)
    package static let bitmap = Self(rawValue: 1 << 8)
    package static let hyperLogLog = Self(rawValue: 1 << 9)
    package static let geo = Self(rawValue: 1 << 10)
    package static let stream = Self(rawValue: 1 << 11)
    package static let pubSub = Self(rawValue: 1 << 12)
    package static let admin = Self(rawValue: 1 << 13)
    package static let fast = Self(rawValue: 1 << 14)
    package static let slow = Self(rawValue: 1 << 15)
    package static let blocking = Self(rawValue: 1 << 16)
    package static let dangerous = Self(rawValue: 1 << 17)
    package static let connection = Self(rawValue: 1 << 18)
    package static let transaction = Self(rawValue: 1 << 19)
    package static let scripting = Self(rawValue: 1 << 20)
    package static let json = Self(rawValue: 1 << 21)
}

/// The name and categories by which ACL rules refer to a command, a request or an HTTP route.
package struct CommandRule: Hashable, Sendable {
    /// The name in lower case; `command|subcommand` for a subcommand.
    package let name: String
    package let categories: CommandCategories

    package init(_ name: String, _ categories: CommandCategories) {
        self.name = name
        self.categories = categories
    }

    // The command table is in a higher module. `RedisPermissionTests` compares it with these rules.
    package static let get = Self("get", [.read, .string, .fast])
    package static let set = Self("set", [.write, .string, .slow])
    package static let delete = Self("del", [.keyspace, .write, .slow])
    package static let expire = Self("pexpire", [.keyspace, .write, .fast])
    package static let flushAll = Self("flushall", [.keyspace, .write, .slow, .dangerous])
    package static let grep = Self("grep", [.read, .slow])
    package static let info = Self("info", [.slow, .dangerous])
    package static let clusterSlots = Self("cluster|slots", .slow)
    package static let configGet = administrative("config|get")
    package static let configSet = administrative("config|set")

    /// Returns the rule of a command that only administrators may run.
    package static func administrative(_ name: String) -> Self {
        Self(name, [.admin, .slow, .dangerous])
    }
}
