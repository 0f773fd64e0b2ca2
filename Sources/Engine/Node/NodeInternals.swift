package import GrepvineNodeCore

/// A runtime's access to the context and the replica of a node, for its disk, its peer links and
/// its checks. Front ends do not import this SPI, and so can call only the methods of `Node`.
@_spi(Runtime) public enum NodeInternals {
    @inline(__always)
    package static func context(of node: Node) -> NodeContext { node.context }

    @inline(__always)
    package static func replica(of node: Node) -> LocalReplica { node.replica }
}
