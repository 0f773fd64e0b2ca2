import GrepvineTransport

/// The file in the data directory that stores the gossip keyring, including the secret keys. Only
/// its owner can read it (mode 0600).
struct KeyringFile {
    let directory: String
    let fsync: NodeSyncPolicy

    private static let name = "keyring"
    static let magic = Array("GRVKEYS1".utf8)

    var path: String { "\(directory)/\(Self.name)" }

    /// Reads the keyring. Returns nil if the file does not exist.
    func read() throws(DataDirectoryError) -> KeyringMaterial? {
        guard let bytes = try DurableFile.read(path, atMost: 4096) else { return nil }
        guard let content = Self.decode(bytes) else {
            throw DurableFile.otherFormat(of: bytes, at: path, known: [Self.magic])
                ?? DataDirectoryError(
                    description:
                        "\(path) is corrupt; remove it to start with the key from --gossip-key-file"
                )
        }
        return content
    }

    func write(_ content: KeyringMaterial, progress: () -> Void = {}) throws(DataDirectoryError) {
        try DurableFile.replace(
            directory, Self.name, with: Self.encode(content), mode: 0o600,
            isSynced: fsync != .off, progress: progress)
    }

    /// Encodes the file: magic bytes, SHA-256 of the body, and the keyring in its wire format.
    static func encode(_ content: KeyringMaterial) -> [UInt8] {
        let body = content.encoded
        return magic + SHA256.digest(of: body) + body
    }

    static func decode(_ bytes: [UInt8]) -> KeyringMaterial? {
        DurableFile.verifiedBody(of: bytes, magic: magic).flatMap { KeyringMaterial($0[...]) }
    }
}
