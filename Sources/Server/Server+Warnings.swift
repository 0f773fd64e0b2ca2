package import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// Startup warnings about likely configuration mistakes.
extension Server {
    /// Warns if the node's name differs from its persisted one. For a node with seeds, also warns
    /// about a name derived from the host name and about an unreachable address.
    func warnAboutIdentity(isPersistedMember: Bool) {
        let known = node.context.topology?.members.first { $0.id == node.id }?.name
        if let known, known != configuration.node.name {
            logEvent(
                LogEvent(
                    .warning, "name-changed",
                    [
                        "name": .text(configuration.node.name), "persisted_name": .text(known),
                        "hint": .text(
                            "the data directory belongs to member \(known), so this node"
                                + " runs as that member; if that is wrong, stop it and use"
                                + " another directory"),
                    ]))
        }
        guard !configuration.node.seeds.isEmpty else { return }
        if configuration.isNamedByHost, !isPersistedMember {
            logEvent(
                LogEvent(
                    .warning, "name-from-host",
                    [
                        "name": .text(configuration.node.name),
                        "hint": .text(
                            "the cluster identifies this node by its name; set --name so"
                                + " that the name survives a change of host name"),
                    ]))
        }
        if node.context.topology?.members.count == 1, configuration.node.expectedNodes ?? 0 > 1 {
            logEvent(
                LogEvent(
                    .warning, "expect-ignored",
                    [
                        "hint": .text(
                            "the data directory belongs to a single-node cluster, which new nodes"
                                + " can join; to join another cluster, empty the directory")
                    ]))
        }
        let remoteSeeds = configuration.node.seeds.filter { !$0.isLoopback }
        if address.isLoopback, let seed = remoteSeeds.first {
            logEvent(
                LogEvent(
                    .warning, "address-unreachable",
                    [
                        "address": .of(address), "seed": .of(seed),
                        "hint": .text(
                            "other machines cannot reach a loopback address; set --listen"
                                + " to an address that they can reach"),
                    ]))
        }
    }
}

extension Address {
    /// Whether the address is reachable only from the local machine.
    package var isLoopback: Bool {
        host == "localhost" || host == "::1"
            || host.hasPrefix("127.") && !host.contains(where: \.isLetter)
    }
}
