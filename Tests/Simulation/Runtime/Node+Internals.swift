@_spi(Runtime) import GrepvineEngine
import GrepvineNodeCore

/// The parts of the node that the simulator drives and that its checkers inspect.
///
/// The properties are disfavoured, because a test can also see those of `GrepvineEngine`.
extension Node {
    @_disfavoredOverload @inline(__always)
    var context: NodeContext { NodeInternals.context(of: self) }

    @_disfavoredOverload @inline(__always)
    var replica: LocalReplica { NodeInternals.replica(of: self) }
}
