/// Whether a node encrypts the gossip it sends, and whether it accepts unencrypted gossip.
///
/// To enable encryption in a running cluster, move all nodes to `accept`, then to `prefer`, then to
/// `require`.
@nonexhaustive public enum NodeGossipEncryption: String, Sendable, CaseIterable {
    /// Sends and accepts only unencrypted gossip.
    case off
    /// Sends unencrypted gossip; accepts encrypted and unencrypted gossip.
    case accept
    /// Sends encrypted gossip; accepts encrypted and unencrypted gossip.
    case prefer
    /// Sends and accepts only encrypted gossip.
    case require

    package var encrypts: Bool { self == .prefer || self == .require }
}
