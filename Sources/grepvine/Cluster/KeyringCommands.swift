import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineTools
import GrepvineTransport

/// The commands that manage gossip encryption keys.
extension Command {
    private static let rotationHelp =
        "To rotate a key, run add, use and remove in that order. Each command can be sent"
        + " to any node, applies to all nodes, and prints every node's keyring. Exit code 3"
        + " means that some node does not have the change yet; it is sent the keyring when"
        + " it becomes reachable."
    private static let authorizationHelp =
        "Pass one of the cluster's current keys with --gossip-key-file,"
        + " GREPVINE_GOSSIP_KEY or --gossip-key. It authorises the change and encrypts the"
        + " request. The default is gossip.key in --tls-dir."

    static let keyringGenerate = Command(
        "keyring generate", summary: "Generate a gossip encryption key and print it."
    ) { invocation in
        invocation.console.output.write(GrepvineSecretKey.random().bytes.base64 + "\n")
        return .success
    }

    static let keyringList = Command(
        "keyring list", summary: "List the IDs of the gossip keys installed on each node.",
        details: [
            "The primary key, marked with *, encrypts outgoing gossip; all keys can decrypt.",
            "Exit code 3 means that some node does not have the current keyring.",
        ]
    ) { invocation in
        let report = try await invocation.cluster.proxied.use { try await $0.keyring() }
        return invocation.print(report)
    }

    static let keyringAdd = Command(
        "keyring add", arguments: "KEY|@FILE|-",
        summary: "Install a gossip key on all nodes, for decryption.",
        details: [rotationHelp, authorizationHelp]
    ) { invocation in
        let key = try GossipKeyLoader.key(invocation.arguments[0], invocation.console)
        return try await invocation.change(.add(key.id), adding: key)
    }

    static let keyringUse = Command(
        "keyring use", arguments: "KEY_ID",
        summary: "Make an installed gossip key the primary key on all nodes.",
        details: [
            rotationHelp,
            "Rejected until every node is known to have the key, unless --force is given.",
            authorizationHelp,
        ]
    ) { invocation in
        try await invocation.change(
            .use(try GossipKeyLoader.keyID(invocation.arguments[0], invocation.console)))
    }

    static let keyringRemove = Command(
        "keyring remove", arguments: "KEY_ID",
        summary: "Remove a gossip key, other than the primary, from all nodes.",
        details: [
            rotationHelp,
            "Rejected until every node is known to encrypt with another key, unless"
                + " --force is given. Gossip from a node that still uses the removed key can no"
                + " longer be decrypted.",
            authorizationHelp,
        ]
    ) { invocation in
        try await invocation.change(
            .remove(try GossipKeyLoader.keyID(invocation.arguments[0], invocation.console)))
    }
}

extension Invocation {
    /// Reads the current keyring and applies `operation` on condition that its version is
    /// unchanged.
    fileprivate func change(
        _ operation: KeyringChange.Operation, adding key: GrepvineSecretKey? = nil
    ) async throws -> ExitCode {
        var keys = try GossipKeyLoader.configured(values, console)
        if keys.isEmpty, let directory = values[.tlsDir] {
            keys = try GossipKeyLoader.readKeys(RawArgument(directory + "/gossip.key"), console)
        }
        guard let currentKey = keys.first else {
            throw CommandError(
                "a current gossip key is required; use --gossip-key-file FILE or"
                    + " GREPVINE_GOSSIP_KEY")
        }
        let isForced = values.accepts(.forceKeyring) && values[.forceKeyring]
        let report = try await cluster.proxied.use { client in
            let current = try await client.keyring()
            let cluster = try await client.topology().cluster
            return try await client.change(
                keyring: KeyringChange(
                    operation, expectedVersion: current.ring.version, isForced: isForced),
                adding: key, with: currentKey, cluster: cluster)
        }
        return print(report)
    }

    fileprivate func print(_ report: KeyringReport) -> ExitCode {
        print(KeyringFormatter.table(report), json: JSONWriter.line(encoding: report))
        return report.nodes.allSatisfy { $0.state == .current } ? .success : .partial
    }
}

/// Formats the nodes' keyrings as a table or JSON. It prints key IDs, never key material.
enum KeyringFormatter {
    static func table(_ report: KeyringReport) -> String {
        let rows = report.nodes.map { node in
            [
                node.name, node.state.rawValue,
                node.ring.map { "\($0.version.number)" } ?? "-",
                node.ring.map(keys) ?? "-", node.id.short,
            ]
        }
        return TextTable.text(
            [["node", "keyring", "version", "keys", "id"]] + rows, leftAligned: 5)
    }

    private static func keys(_ ring: KeyringMetadata) -> String {
        ring.keys.map { $0 == ring.primary ? "*\($0)" : "\($0)" }.joined(separator: " ")
    }
}
