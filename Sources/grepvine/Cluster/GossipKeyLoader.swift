import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// Reads gossip encryption keys from settings, files and command-line arguments.
enum GossipKeyLoader {
    /// Returns the keys from `--gossip-key` and `--gossip-key-file`, primary key first; empty if
    /// neither is set.
    static func configured(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
        -> [GrepvineSecretKey]
    {
        var keys = values[.gossipKey].flatMap { GrepvineSecretKey(text: $0) }.map { [$0] } ?? []
        guard let path = values[.gossipKeyFile] else { return keys }
        let more = try readKeys(path, console)
        keys += more.filter { !keys.contains($0) }
        guard !more.isEmpty, keys.count <= KeyringMetadata.capacity, Set(keys).count == keys.count
        else {
            throw CommandError(
                "\(path): found \(more.count.counted("key"));"
                    + " expected 1 to \(KeyringMetadata.capacity) distinct keys, one per line,"
                    + " including any --gossip-key")
        }
        return keys
    }

    /// Reads a file with one key per line. Blank lines and lines that begin with `#` are ignored.
    static func readKeys(_ path: RawArgument, _ console: Console) throws(CommandError)
        -> [GrepvineSecretKey]
    {
        let bytes = try console.readFile(path, Console.maxSettingsFileSize)
        do { return try GrepvineSecretKey.keys(inFile: bytes, named: path.inputName) } catch {
            throw CommandError(error.message)
        }
    }

    /// Reads one key from an argument: `@FILE`, `-` for standard input, or the key itself.
    static func key(_ argument: RawArgument, _ console: Console) throws(CommandError)
        -> GrepvineSecretKey
    {
        if argument == "-" || argument.hasPrefix("@") {
            let path = argument == "-" ? argument : argument.dropFirst(1)
            let keys = try readKeys(path, console)
            try require(
                keys.count == 1, "\(path.inputName): expected one key, found \(keys.count)")
            return keys[0]
        }
        guard let key = argument.text.flatMap({ GrepvineSecretKey(text: $0) }) else {
            throw CommandError(
                "invalid key; expected 32 bytes in base64 or hexadecimal, @FILE, or `-`"
                    + " for standard input")
        }
        return key
    }

    /// Returns the key ID for an argument that is either an ID, as `keyring list` shows it, or a
    /// key.
    static func keyID(_ argument: RawArgument, _ console: Console) throws(CommandError) -> KeyID {
        if let id = KeyID(hex: argument.description) { return id }
        return try key(argument, console).id
    }
}

extension GrepvineServerConfiguration {
    /// Sets the gossip keys and encryption mode. Throws if the mode needs a key and there is
    /// neither a key nor a data directory that could hold one.
    mutating func useGossipKeys(_ values: ResolvedSettings, _ console: Console) throws(CommandError)
    {
        gossipKeys = try GossipKeyLoader.configured(values, console)
        let mode = values[.gossipEncryption]
        if gossipKeys.isEmpty, mode != .off, let directory = values[.tlsDir] {
            let path = RawArgument(directory + "/gossip.key")
            gossipKeys = try GossipKeyLoader.readKeys(path, console)
            try require(!gossipKeys.isEmpty, "\(path): found no key")
            // Gossip takes the same steps as TLS when a running cluster turns both on.
            gossipEncryption = tlsMode.flatMap { NodeGossipEncryption(rawValue: $0.rawValue) }
        }
        guard let mode else { return }
        gossipEncryption = mode
        if gossipEncryption != .off, gossipKeys.isEmpty, dataDirectory == nil {
            throw CommandError(
                "--gossip-encryption \(mode) requires a key; create one with `grepvine"
                    + " keyring generate` and pass it with --gossip-key-file FILE")
        }
    }
}
