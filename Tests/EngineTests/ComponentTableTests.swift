import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The table of components and the delivery of their events")
struct ComponentTableTests {
    private struct Census: ComponentVisitor {
        var types: [ObjectIdentifier] = []

        func visit<Component: NodeComponent & ~Copyable>(
            _: inout Component, _: NodeContext, _: LocalReplica
        ) {}

        mutating func leave<Component: NodeComponent & ~Copyable>(_: Component.Type, in _: Node) {
            types.append(ObjectIdentifier(Tag<Component>.self))
        }
    }

    private enum Tag<Component: ~Copyable> {}

    @Test("the table has one row for each component that the node stores")
    func complete() {
        let node = TestNode().node
        let others = [
            "context", "replica", "started", "isBatching", "isHoldingRequests", "startupWait",
            "nextMaintenance", "isShuttingDown", "hasStoredTopology", "finishedKeyspaceSteps",
            // These run before all components.
            "maintenance", "absences",
        ]
        let components = Mirror(reflecting: node).children.compactMap(\.label).filter {
            !others.contains($0)
        }
        var census = Census()
        node.visitComponents(with: &census)
        #expect(census.types.count == components.count)
        #expect(Set(census.types).count == census.types.count)
    }

    @Test("events are delivered once and depth-first, also if a handler delivers its own")
    func depthFirst() {
        let context = TestNode().node.context
        var delivered: [UInt64] = []
        func deliver(_ event: ComponentEvent) {
            guard case .flushPersisted(let number, _) = event else { return }
            delivered.append(number)
            guard number < 10 else { return }
            context.emit(.flushPersisted(number * 10, for: .none))
            context.deliverEvents(to: deliver)
            context.emit(.flushPersisted(number * 10 + 1, for: .none))
        }
        context.emit(.flushPersisted(1, for: .none))
        context.emit(.flushPersisted(2, for: .none))
        context.deliverEvents(to: deliver)
        #expect(delivered == [1, 10, 11, 2, 20, 21])
        #expect(!context.hasEvents)
    }
}
