import GrepvineDistCore
import GrepvineEngine

/// What an operator should know before it matters.
extension Server {
    /// About how the cluster knows and reaches this node. One that is alone has no such worries.
    func warnOfIdentity(isRemembered: Bool) {
        let known = node.context.topology?.members.first { $0.id == node.id }?.name
        if let known, known != configuration.node.name {
            note(
                LogEvent(
                    .warning, "name-changed",
                    [
                        "name": .text(configuration.node.name), "known": .text(known),
                        "hint": .text(
                            "the data directory is that of the member \(known), so this node is"
                                + " that one; if it is not, end it and name another directory"),
                    ]))
        }
        guard !configuration.node.seeds.isEmpty else { return }
        if configuration.isNamedByHost, !isRemembered {
            note(
                LogEvent(
                    .warning, "name-from-host",
                    [
                        "name": .text(configuration.node.name),
                        "hint": .text(
                            "the cluster knows this node by its name; give it one with --name that"
                                + " stays when it is started anew under another host name"),
                    ]))
        }
        let elsewhere = configuration.node.seeds.filter { !$0.isLoopback }
        if address.isLoopback, let seed = elsewhere.first {
            note(
                LogEvent(
                    .warning, "out-of-reach",
                    [
                        "address": .of(address), "seed": .of(seed),
                        "hint": .text(
                            "nobody on another machine can reach this address; say with --listen"
                                + " which one of this machine others are to use"),
                    ]))
        }
    }
}

extension Address {
    /// Reached from its own machine only.
    fileprivate var isLoopback: Bool {
        host == "localhost" || host == "::1" || host.hasPrefix("127.")
    }
}
