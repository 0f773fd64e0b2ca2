/// What a client asks about the keyring of the cluster.
package enum KeyringRequest: Hashable, Sendable {
    /// Which keys each node holds.
    case list
    /// A `KeyringChange`, sealed with a key that the cluster holds: whoever has none changes
    /// nothing, and a new key never crosses the wire in clear.
    case change([UInt8])
}

/// The keyring of every node, as far as the node that was asked could find out.
package struct KeyringReport: Hashable, Sendable {
    /// How a node's ring compares with that of the node that was asked.
    package enum Standing: String, CaseIterable, Sendable {
        case current
        /// The node answered, but holds another version; it is offered the newer one.
        case behind
        /// The node did not answer in time.
        case silent
        /// There is no connection to it now; it catches up when it returns.
        case unreachable
        /// The node shares no key with the ring, so it cannot be told anything.
        case locked
        /// The node has no gossip key at all.
        case keyless
    }

    package struct Node: Hashable, Sendable {
        package var id: NodeID
        package var name: String
        package var standing: Standing
        /// What it said last; nil when it said nothing yet or has no ring.
        package var ring: Keyring?

        package init(id: NodeID, name: String, standing: Standing, ring: Keyring?) {
            self.id = id
            self.name = name
            self.standing = standing
            self.ring = ring
        }
    }

    /// The ring of the node that was asked.
    package var ring: Keyring
    /// Every node, that one first.
    package var nodes: [Node]

    package init(ring: Keyring, nodes: [Node]) {
        self.ring = ring
        self.nodes = nodes
    }
}
