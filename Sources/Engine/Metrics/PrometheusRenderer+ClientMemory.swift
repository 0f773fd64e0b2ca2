import GrepvineNodeCore

/// Metrics of the `MemoryBudget`.
extension PrometheusRenderer {
    static func clientMemory(_ node: Node, _ report: inout PrometheusWriter) {
        let budget = node.context.budget
        report.gauge(
            "client_memory_bytes",
            "Memory that this node holds or has reserved for clients, by use, in bytes.", by: "use",
            MemoryHolder.Use.allCases.map { ("\($0)", max(0, budget.bytes(for: $0))) })
        report.gauge(
            "client_memory_limit_bytes",
            "This node's budget for the memory of clients (--client-memory), in bytes.",
            budget.limit)
        report.gauge(
            .unstable("client_memory_waiting"),
            "Requests and streams on this node that are waiting for client memory.",
            budget.waiterCount)
        report.counter(
            "client_memory_delays_total",
            "Times that a request or stream on this node had to wait for client memory.",
            budget.delays)
        report.counter(
            "evicted_clients_total",
            "Connections that this node closed because client memory was short.",
            node.metrics.evictedClients)
    }
}
