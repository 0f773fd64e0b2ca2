import GrepvineServer

/// The state that `serve` reports to a service manager, in the protocol of sd_notify(3).
///
/// This state machine probes the event loops of all nodes in rounds, one round at a time.
/// Readiness, the end of a reload and each watchdog message require a complete round, and never a
/// peer (docs/design/membership.md).
struct ServiceState {
    enum Event: Hashable {
        /// One `interval` has passed.
        case tick
        /// The ports are open and the data directory is loaded.
        case loaded
        case reload
        case stop
        /// Every node has replied to the last probe.
        case replied([EventLoopReport])
    }

    enum Effect: Hashable {
        /// The assignments of one datagram.
        case notify([String])
        case probe(reloading: Bool)
    }

    private enum Phase { case loading, starting, running, reloading, stopping }

    /// The time by which each message extends the manager's timeout for starting or stopping.
    private static let extend = "EXTEND_TIMEOUT_USEC=30000000"
    /// The time after which a start or a stop counts as stuck.
    static let maxExtension = Duration.seconds(3600)

    /// The time between ticks.
    let interval: Duration
    private let hasWatchdog: Bool
    private var phase = Phase.loading
    private var timeInPhase = Duration.zero
    private var isProbing = false
    private var wantsReload = false
    private var status: String?

    /// - Parameter watchdog: The manager's watchdog timeout; nil if it has none.
    init(watchdog: Duration?) {
        hasWatchdog = watchdog != nil
        interval = max(.milliseconds(10), min(.seconds(1), (watchdog ?? .seconds(4)) / 4))
    }

    mutating func handle(_ event: Event) -> [Effect] {
        switch event {
        case .tick:
            timeInPhase += interval
            guard phase == .loading else { return probe() }
            return notify(extending + update(status: "loading the data directory"))
        case .loaded:
            if phase == .loading { enter(.starting) }
            return probe()
        case .reload:
            // A node that has not started has only just read its certificates.
            wantsReload = phase == .running || phase == .reloading
            return wantsReload ? probe() : []
        case .stop: return beginStopping()
        case .replied(let reports):
            isProbing = false
            return handle(reports) + (wantsReload ? probe() : [])
        }
    }

    private mutating func handle(_ reports: [EventLoopReport]) -> [Effect] {
        // A watchdog message would restart the timer that the manager has stopped.
        if phase == .stopping { return notify(extending) }
        if reports.contains(where: \.isStopping) { return beginStopping() }
        let isNew = phase != .running
        enter(.running)
        let reason = reports.lazy.compactMap(\.notReadyReason).first
        return notify(
            (isNew ? ["READY=1"] : []) + (hasWatchdog ? ["WATCHDOG=1"] : [])
                + update(status: reason.map { "not ready: \($0)" } ?? "ready"))
    }

    private mutating func probe() -> [Effect] {
        guard !isProbing else { return [] }
        isProbing = true
        guard wantsReload else { return [.probe(reloading: false)] }
        wantsReload = false
        enter(.reloading)
        return [.notify(["RELOADING=1"]), .probe(reloading: true)]
    }

    private mutating func beginStopping() -> [Effect] {
        guard phase != .stopping else { return [] }
        enter(.stopping)
        wantsReload = false
        return notify(["STOPPING=1"] + update(status: "stopping"))
    }

    private mutating func enter(_ new: Phase) {
        phase = new
        timeInPhase = .zero
    }

    private var extending: [String] { timeInPhase <= Self.maxExtension ? [Self.extend] : [] }

    private func notify(_ lines: [String]) -> [Effect] { lines.isEmpty ? [] : [.notify(lines)] }

    /// Returns the assignment of a changed status. A reason can quote a peer, so control
    /// characters, which would begin another assignment, are replaced.
    private mutating func update(status new: String) -> [String] {
        guard new != status else { return [] }
        status = new
        let scalars = new.unicodeScalars.prefix(500).map { $0.value < 0x20 ? " " : $0 }
        return ["STATUS=" + String(String.UnicodeScalarView(scalars))]
    }
}
