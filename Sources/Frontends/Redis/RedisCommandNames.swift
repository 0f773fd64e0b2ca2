import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine

/// The names of the Redis commands and subcommands that ACL rules can refer to.
package enum RedisCommandNames {
    /// The rules of all commands, each followed by those of its subcommands.
    static let rules = RESPCommandSpec.table.flatMap { spec in
        [spec.access.rule] + spec.access.subcommands.values.map(\.rule).sorted { $0.name < $1.name }
    }

    private static let names = Set(rules.map(\.name))

    /// Returns whether a name in lower case, such as `get` or `config|set`, is known.
    package static func contains(_ name: String) -> Bool {
        names.contains(name) || CommandRule.isOperatorRequest(name)
    }
}
