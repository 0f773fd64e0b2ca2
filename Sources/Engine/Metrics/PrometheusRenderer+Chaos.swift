import GrepvineDistCore

/// Fault-injection metrics, reported only by nodes on which fault injection is enabled.
extension PrometheusRenderer {
    static func chaos(_ counts: ChaosCounts?, _ report: inout PrometheusWriter) {
        report.counter(
            "chaos_dropped_total",
            "Internode messages (UDP and TCP) dropped on this node by fault injection (grepvine "
                + "chaos).",
            counts?.dropped)
        report.counter(
            "chaos_delayed_total",
            "Internode messages (UDP and TCP) delayed on this node by fault injection (grepvine "
                + "chaos).",
            counts?.delayed)
        report.counter(
            "chaos_duplicated_total",
            "Internode messages (UDP and TCP) duplicated on this node by fault injection "
                + "(grepvine chaos).",
            counts?.duplicated)
        report.counter(
            "chaos_overflowed_total",
            "Internode messages lost on this node because the delay buffer of fault injection "
                + "(grepvine chaos) was full.",
            counts?.overflowed)
        report.gauge(
            "chaos_held_bytes",
            "Bytes of internode messages currently delayed on this node by fault injection "
                + "(grepvine chaos).",
            counts?.heldBytes)
    }
}
