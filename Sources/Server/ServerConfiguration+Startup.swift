import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore
import GrepvineTransport

/// The checks that precede the start of a node. They read files and change nothing.
extension GrepvineServerConfiguration {
    /// Throws the error that would keep the node from starting, as far as that can be known without
    /// binding a port or locking the data directory. Another node may be using both.
    ///
    /// - Throws: `SocketError` if the host to listen on cannot be resolved, and another error if a
    ///   setting, a certificate, a key or the data directory is unusable.
    package func checkStartup() throws {
        try checkNames()
        _ = try loadCertificates()
        _ = try Resolver.resolve(GrepvineAddress(host: listenHost, port: port))
        if let dataDirectory { try checkDataDirectory(dataDirectory) }
        _ = try gossipKeyring()
    }

    func checkNames() throws(GrepvineError) {
        for name in [node.name, node.cluster]
        where name.utf8.count > GossipLimit.maxMemberNameLength {
            throw GrepvineError.notApplied(
                .badRequest,
                "the name \(name) is \(name.utf8.count) bytes, the limit is"
                    + " \(GossipLimit.maxMemberNameLength)")
        }
        try node.validateClientHost()
    }

    /// Returns the gossip keys, or nil if encryption is off. A keyring in the data directory takes
    /// precedence over the configured keys, whose version 0 is older than any change of the keys.
    func gossipKeyring() throws(DataDirectoryError) -> (keys: KeyringMaterial, isFromFile: Bool)? {
        guard gossipEncryption != .off else { return nil }
        if let dataDirectory,
            let persisted = try KeyringFile(directory: dataDirectory, fsync: fsync).read()
        {
            return (persisted, true)
        }
        if gossipEncryption == nil, gossipKeys.isEmpty { return nil }
        guard let first = gossipKeys.first,
            let ring = KeyringMetadata(number: 0, keys: gossipKeys.map(\.id), primary: first.id),
            let keys = KeyringMaterial(ring, gossipKeys)
        else {
            throw DataDirectoryError(
                description:
                    "gossip encryption requires 1 to \(KeyringMetadata.capacity) distinct keys,"
                    + " but \(gossipKeys.count) were given")
        }
        return (keys, false)
    }

    private func checkDataDirectory(_ directory: String) throws(DataDirectoryError) {
        guard try DurableFile.checkDirectory(directory) else { return }
        try DurableFile.checkAccess("\(directory)/lock", isWritten: true)
        let state = try GrepvineServer.loadState(from: directory, node, now: SystemClock.now())
        try WriteAheadLog.check(
            directory: directory, owner: state.id, repairsHeaders: node.startsInRecovery)
    }
}
