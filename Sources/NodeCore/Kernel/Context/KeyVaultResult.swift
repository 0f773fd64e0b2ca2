package import GrepvineDistCore

/// The result of a `KeyVaultRequest`, reported to the node by the runtime, which holds the secret
/// keys.
package enum KeyVaultResult {
    /// An operator's keyring change; nil if no key of this node decrypts it.
    case changeDecrypted(KeyringChange?, RequestID)
    /// A peer's decrypted keyring; nil if decryption failed. The `KeyVault` holds its secret keys
    /// until the node decides whether to install them.
    case offerDecrypted(KeyringMetadata?, from: NodeID, request: UInt64)
    /// This node's keyring, encrypted for sending to a peer.
    case offerEncrypted([UInt8], to: NodeID, request: UInt64)
}

/// A request from the node to the runtime's `KeyVault`, for operations that need the secret keys.
package enum KeyVaultRequest {
    case decryptChange([UInt8], RequestID)
    case decryptOffer([UInt8], from: NodeID, request: UInt64)
    /// Encrypts the current keyring and its secret keys with the given key.
    case encryptOffer(under: KeyID, to: NodeID, request: UInt64)
    /// Makes this the current keyring and persists it.
    case install(KeyringMetadata)
}
