/// Whether a node with certificates uses TLS towards other nodes, and whether it accepts plaintext.
///
/// To enable TLS in a running cluster, move all nodes to `accept`, then to `prefer`, then to
/// `require`.
@nonexhaustive public enum NodeTLSMode: String, Sendable, CaseIterable {
    /// Connects to other nodes in plaintext; accepts TLS and plaintext on every port.
    case accept
    /// Connects to other nodes with TLS; accepts TLS and plaintext on every port.
    case prefer
    /// Uses only TLS, and admits only the holder of a node's certificate as a member.
    case require
}
