import GrepvineDistCore
import GrepvineNodeCore

/// A part of a node with one task, and the life cycle that the node reports to it.
///
/// An instance method sees no other component. The static method of the same name runs after it,
/// for work that needs several. All do nothing by default, so a signature must match exactly.
///
/// The protocol is in this module so that calls are specialised and empty ones disappear.
protocol NodeComponent: ~Copyable {
    /// When `wake` must next be called. The runtime asks in every iteration of its loop.
    /// It changes nothing, but a large component is copied for a call that is not `mutating`.
    mutating func nextWake(_ context: NodeContext) -> Instant
    /// Does the work that is due. Any wake-up of the node calls it, so there may be none.
    mutating func wake(_ context: NodeContext, _ replica: LocalReplica)
    /// Does periodic work, every 100 ms.
    mutating func tick(_ context: NodeContext, _ replica: LocalReplica)
    mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    /// Stops waiting for a peer that has disconnected or left the cluster.
    mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    /// Applies the context's new topology. `old` is nil for the first one of this boot.
    mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica)
    /// Continues the work in flight on the partitions whose owners have changed, after `adopt`.
    mutating func reroute(_ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica)
    mutating func sessionClosed(_ session: UInt64, _ context: NodeContext, _ replica: LocalReplica)

    static func nextWake(in node: Node) -> Instant
    static func wake(in node: Node)
    static func tick(in node: Node)
    static func sessionClosed(_ session: UInt64, in node: Node)
}

extension NodeComponent where Self: ~Copyable {
    func nextWake(_: NodeContext) -> Instant { .distantFuture }
    func wake(_: NodeContext, _: LocalReplica) {}
    func tick(_: NodeContext, _: LocalReplica) {}
    func linkUp(_: NodeID, _: NodeContext, _: LocalReplica) {}
    func linkDown(_: NodeID, _: NodeContext, _: LocalReplica) {}
    func adopt(_: Topology, after _: Topology?, _: NodeContext, _: LocalReplica) {}
    func reroute(_: PartitionSet, _: NodeContext, _: LocalReplica) {}
    func sessionClosed(_: UInt64, _: NodeContext, _: LocalReplica) {}

    static func nextWake(in _: Node) -> Instant { .distantFuture }
    static func wake(in _: Node) {}
    static func tick(in _: Node) {}
    static func sessionClosed(_: UInt64, in _: Node) {}
}

/// A call that `Node.visitComponents` makes to each component in turn.
protocol ComponentVisitor {
    /// Has exclusive access to the component, and so must not deliver events.
    mutating func visit<Component: NodeComponent & ~Copyable>(
        _ component: inout Component, _ context: NodeContext, _ replica: LocalReplica)
    /// Follows `visit` when that access has ended.
    mutating func leave<Component: NodeComponent & ~Copyable>(_: Component.Type, in node: Node)
}

struct EarliestWake: ComponentVisitor {
    var time: Instant

    @inline(__always)
    mutating func visit<Component: NodeComponent & ~Copyable>(
        _ component: inout Component, _ context: NodeContext, _ replica: LocalReplica
    ) {
        time = min(time, component.nextWake(context))
    }

    @inline(__always)
    mutating func leave<Component: NodeComponent & ~Copyable>(_: Component.Type, in node: Node) {
        time = min(time, Component.nextWake(in: node))
    }
}

/// Not a case of `LifeCycleCall`, because it is frequent enough to be specialised on its own.
struct WakeCall: ComponentVisitor {
    @inline(__always)
    func visit<Component: NodeComponent & ~Copyable>(
        _ component: inout Component, _ context: NodeContext, _ replica: LocalReplica
    ) {
        component.wake(context, replica)
    }

    @inline(__always)
    func leave<Component: NodeComponent & ~Copyable>(_: Component.Type, in node: Node) {
        node.dispatchEvents()
        Component.wake(in: node)
        node.dispatchEvents()
    }
}

/// The events of `tick` are delivered after each component, like those of `wake`. The other calls
/// announce a fact, and their events wait until all components know it. A retry could otherwise
/// start in a component that still has the old owners.
enum LifeCycleCall: ComponentVisitor {
    case tick
    case linkUp(NodeID)
    case linkDown(NodeID)
    /// Indirect, because each call copies this value for every component.
    indirect case adopt(Topology, after: Topology?)
    case reroute(PartitionSet)
    case sessionClosed(UInt64)

    func visit<Component: NodeComponent & ~Copyable>(
        _ component: inout Component, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch self {
        case .tick: component.tick(context, replica)
        case .linkUp(let peer): component.linkUp(peer, context, replica)
        case .linkDown(let peer): component.linkDown(peer, context, replica)
        case .adopt(let new, let old): component.adopt(new, after: old, context, replica)
        case .reroute(let changed): component.reroute(changed, context, replica)
        case .sessionClosed(let session): component.sessionClosed(session, context, replica)
        }
    }

    func leave<Component: NodeComponent & ~Copyable>(_: Component.Type, in node: Node) {
        switch self {
        case .tick:
            node.dispatchEvents()
            Component.tick(in: node)
            node.dispatchEvents()
        case .sessionClosed(let session): Component.sessionClosed(session, in: node)
        case .linkUp, .linkDown, .adopt, .reroute: break
        }
    }
}
