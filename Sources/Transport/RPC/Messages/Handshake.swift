package import GrepvineDistCore

/// The RPC protocol versions that this build supports.
package enum ProtocolVersion {
    /// The versions between a client and a node. They differ only in the messages between nodes.
    package static let supported: ClosedRange<UInt16> = 8...12
    /// The versions between two nodes.
    package static let betweenNodes: ClosedRange<UInt16> = 12...12

    package static let upgradeAdvice =
        "nodes of these two releases cannot share a cluster; stop all nodes, and start all with the"
        + " later release"

    /// Returns the highest version in both ranges, or nil if the ranges do not overlap.
    package static func common(
        _ ours: ClosedRange<UInt16>, _ theirs: ClosedRange<UInt16>
    ) -> UInt16? {
        let highest = min(ours.upperBound, theirs.upperBound)
        return highest >= max(ours.lowerBound, theirs.lowerBound) ? highest : nil
    }
}

/// The first message on an RPC connection. It identifies the connecting client or node and the
/// cluster that it expects to reach.
package struct HandshakeHello: Hashable, Sendable {
    /// Whether the connecting side is a client or another node.
    package enum Role: UInt8, Sendable {
        case client = 0
        case node = 1
    }

    package var protocols: ClosedRange<UInt16>
    package var role: Role
    /// The expected cluster name. An empty name matches any cluster and is allowed only for
    /// clients, so that clusters never merge (rule P5).
    package var cluster: String
    /// The sender's cluster ID; nil for clients and for nodes that have not joined a cluster.
    package var clusterID: NodeID?
    /// The sender's node ID; nil for clients.
    package var node: NodeID?
    package var bootEpoch: UInt64
    /// The node name, or the name under which a client appears in logs.
    package var name: String
    /// A client's token or password.
    package var credentials: Credentials?
    /// The address at which peers reach a node; nil for clients.
    package var address: GrepvineAddress?
    /// Whether eviction ignores the client's reads, like those after Redis's `CLIENT NO-TOUCH`.
    package var isNoTouch = false

    /// Whether the sender claims to be a member, by its role or by naming a node.
    package var claimsMembership: Bool { role == .node || node != nil }

    package init(
        protocols: ClosedRange<UInt16>? = nil, role: Role, cluster: String,
        clusterID: NodeID? = nil, node: NodeID? = nil, bootEpoch: UInt64 = 0, name: String
    ) {
        self.protocols =
            protocols ?? (role == .node ? ProtocolVersion.betweenNodes : ProtocolVersion.supported)
        self.role = role
        self.cluster = cluster
        self.clusterID = clusterID
        self.node = node
        self.bootEpoch = bootEpoch
        self.name = name
    }
}

/// The reply that accepts a `HandshakeHello` and identifies the accepting node.
package struct HandshakeWelcome: Hashable, Sendable {
    /// The negotiated protocol version, used for the rest of the connection.
    package var protocolVersion: UInt16
    package var cluster: String
    /// The node's cluster ID; nil until the node has joined a cluster.
    package var clusterID: NodeID?
    package var node: NodeID
    package var name: String
    /// The node's topology epoch, or 0 if it has no topology.
    package var epoch: UInt64
    /// Whether the node spills no values to disk. If so, it need not serve reads to know which keys
    /// are in use, and a client may read from any replica.
    package var keepsAllInMemory: Bool

    package init(
        protocolVersion: UInt16, cluster: String, clusterID: NodeID?, node: NodeID, name: String,
        epoch: UInt64, keepsAllInMemory: Bool = false
    ) {
        self.protocolVersion = protocolVersion
        self.cluster = cluster
        self.clusterID = clusterID
        self.node = node
        self.name = name
        self.epoch = epoch
        self.keepsAllInMemory = keepsAllInMemory
    }
}

/// The failures with which a node rejects a `HandshakeHello` and ends the connection.
extension GrepvineError {
    /// Creates the rejection for a caller that expects a different cluster. The message includes
    /// both cluster names, and both IDs if the names are equal.
    package static func wrongCluster(
        ours: String, oursID: NodeID?, theirs: String, theirsID: NodeID?
    ) -> Self {
        let idsDiffer = ours == theirs
        let our = name(ours, idsDiffer ? oursID : nil)
        let their = name(theirs, idsDiffer ? theirsID : nil)
        return .notApplied(
            .wrongCluster,
            "this node belongs to cluster \(our), the caller expected cluster \(their)")
    }

    /// Creates the rejection for a caller with no protocol version in common. The message includes
    /// both version ranges.
    package static func unsupportedProtocol(
        ours: ClosedRange<UInt16>, theirs: ClosedRange<UInt16>
    ) -> Self {
        .notApplied(
            .unsupportedProtocol,
            "this node supports protocol versions \(ours.lowerBound) to"
                + " \(ours.upperBound), the caller supports \(theirs.lowerBound) to"
                + " \(theirs.upperBound)")
    }

    private static func name(_ cluster: String, _ id: NodeID?) -> String {
        if let id { "\"\(cluster)\" (\(id))" } else { "\"\(cluster)\"" }
    }
}

extension GrepvineError.Code {
    /// The two sides of a connection have no protocol version in common.
    package static let unsupportedProtocol = GrepvineError.Code(rawValue: "unsupported-protocol")
}

extension HandshakeHello: MsgpackStruct, MsgpackMessage {
    package static let msgpack = MsgpackLayout(
        defaults: Self(role: .client, cluster: "", name: ""), required: 8,
        [
            .field(\.lowestProtocol),
            .derived("a range of protocol versions", get: \.protocols.upperBound) {
                hello, highest in
                guard highest >= hello.lowestProtocol else { return false }
                hello.protocols = hello.lowestProtocol...highest
                return true
            },
            .field(\.role), .field(\.cluster), .field(\.clusterID), .field(\.node),
            .field(\.bootEpoch), .field(\.name), .field(\.credentials), .field(\.address),
            .field(\.optionalNoTouch),
        ])

    private var lowestProtocol: UInt16 {
        get { protocols.lowerBound }
        set { protocols = newValue...newValue }
    }

    /// A sender may write nil for an optional field.
    private var optionalNoTouch: Bool? {
        get { isNoTouch }
        set { isNoTouch = newValue == true }
    }
}

extension HandshakeHello.Role: MsgpackValue {
    package static let expected = "a client or node role"
}

extension Credentials: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init(user:secret:), \.user, \.secret)
}

extension HandshakeWelcome: MsgpackStruct, MsgpackMessage {
    package static let msgpack = MsgpackLayout(
        Self.init(protocolVersion:cluster:clusterID:node:name:epoch:keepsAllInMemory:),
        \.protocolVersion, \.cluster, \.clusterID, \.node, \.name, \.epoch, \.keepsAllInMemory)
}
