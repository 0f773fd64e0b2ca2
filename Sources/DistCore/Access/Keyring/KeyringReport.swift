/// A client request to list or change the cluster's gossip keys.
package enum KeyringRequest: Hashable, Sendable, Codable {
    /// Lists the keys that each node holds.
    case list
    /// Applies a `KeyringChange`, encrypted with a key that the cluster already holds. This
    /// authenticates the client and keeps a new key from being sent in plaintext.
    case change([UInt8])
}

/// The keyring of every node, as collected by the node that handled the request.
package struct KeyringReport: Hashable, Sendable, Codable {
    /// How a node's keyring compares with that of the reporting node.
    package enum SyncState: String, CaseIterable, Sendable, Codable {
        case current
        /// The node replied with a different version and is offered the newer one.
        case behind
        /// The node did not reply in time.
        case silent
        /// There is no connection to the node. It catches up when it reconnects.
        case unreachable
        /// The node shares no key with this keyring, so it cannot decrypt an update.
        case locked
        /// The node has no gossip key.
        case keyless
    }

    /// The keyring status of one node.
    package struct NodeStatus: Hashable, Sendable, Codable {
        package var id: NodeID
        package var name: String
        package var state: SyncState
        /// The keyring that the node last reported; nil if it has not reported yet or has none.
        package var ring: KeyringMetadata?

        package init(id: NodeID, name: String, state: SyncState, ring: KeyringMetadata?) {
            self.id = id
            self.name = name
            self.state = state
            self.ring = ring
        }

        private enum CodingKeys: String, CodingKey {
            case name, id, state
            case ring = "keyring"
        }
    }

    package var ring: KeyringMetadata
    /// The status of every node, starting with the reporting node.
    package var nodes: [NodeStatus]

    package init(ring: KeyringMetadata, nodes: [NodeStatus]) {
        self.ring = ring
        self.nodes = nodes
    }

    private enum CodingKeys: String, CodingKey {
        case ring = "keyring"
        case nodes
    }
}
