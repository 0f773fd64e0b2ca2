import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// A client's instrumentation. It queues log events and measurements for the reporter thread, so
/// that the event loop never runs the application's code (docs/design/client.md).
///
/// A client without hooks has no instance. Any thread may call any method.
final class ClientInstruments: Sendable {
    /// An entry of the reporter's queue.
    enum Report: Sendable {
        case log(GrepvineLogEvent)
        case operation(ObservedOperation.Name, Duration, errorType: String?)
    }

    private final class Count: Sendable {
        let value = Atomic(0)
    }

    /// The capacity of the queue. Further reports are dropped and counted.
    static let maxQueuedReports = 65_536
    /// The number of queued durations that wakes the reporter, which otherwise runs once a
    /// second.
    private static let reportsPerWakeup = 1024
    private static let maxFieldLength = 256

    let configuration: GrepvineClientConfiguration
    let spanAttributes: [String: GrepvineSpanAttribute]
    /// The number of connections that have completed their handshake and are open.
    let connections = Atomic(0)
    /// The increments of each counter that the reporter has not taken yet.
    private let counts = Dictionary(
        uniqueKeysWithValues: ClientCounter.allCases.map { ($0, Count()) })
    /// The queue, or the error that prevented its creation; nil if only a tracer is set.
    private let reports: Result<Mailbox<Report>, SocketError>?
    /// The levels that the logger enabled when it was last asked, one bit for each.
    private let enabledLevels = Atomic<UInt8>(0)

    /// Returns nil if the configuration has no hooks.
    init?(_ configuration: GrepvineClientConfiguration) {
        let hooks = configuration.hooks
        let needsReporter = hooks.logger != nil || hooks.metrics != nil
        guard needsReporter || hooks.tracer != nil else { return nil }
        self.configuration = configuration
        spanAttributes = Self.spanAttributes(of: configuration)
        reports = needsReporter ? Result(catching: Self.makeQueue) : nil
    }

    private static func makeQueue() throws(SocketError) -> Mailbox<Report> {
        let queue = Mailbox<Report>(
            capacity: maxQueuedReports, maxDeferred: reportsPerWakeup, wakeup: try Wakeup())
        queue.deferWakeups()
        return queue
    }

    private static func spanAttributes(of configuration: GrepvineClientConfiguration)
        -> [String: GrepvineSpanAttribute]
    {
        var server = configuration.seeds.first
        if case .proxy(let address) = configuration.routing { server = address }
        var attributes = ["db.system.name": GrepvineSpanAttribute.string("grepvine")]
        attributes["db.namespace"] = configuration.cluster.map { .string($0) }
        attributes["server.address"] = server.map { .string($0.host) }
        attributes["server.port"] = server.map { .integer(Int($0.port)) }
        return attributes
    }

    /// Returns a reporter that is not started yet, or nil if only a tracer is set.
    func makeReporter(nearCache: SharedNearCache?) throws(SocketError) -> HookReporter? {
        guard let queue = try reports?.get() else { return nil }
        refreshLogLevels()
        return HookReporter(
            instruments: self, queue: queue, nearCache: nearCache, finished: try Wakeup())
    }

    /// Asks the logger which levels are enabled. The event loop must not call this method.
    func refreshLogLevels() {
        guard let logger = configuration.hooks.logger else { return }
        let enabled = GrepvineLogEvent.Level.allCases.filter(logger.isEnabled)
        enabledLevels.store(enabled.reduce(0) { $0 | $1.bit }, ordering: .relaxed)
    }

    /// Queues a log event if its level is enabled.
    func log(
        _ level: GrepvineLogEvent.Level, _ name: String,
        _ fields: @autoclosure () -> KeyValuePairs<String, String>
    ) {
        guard enabledLevels.load(ordering: .relaxed) & level.bit != 0 else { return }
        post(.log(makeEvent(level, name, fields())))
        if case .success(let queue) = reports { queue.wakeup.signal() }
    }

    /// Returns a log event of this client, with long values truncated.
    func makeEvent(
        _ level: GrepvineLogEvent.Level, _ name: String, _ fields: KeyValuePairs<String, String>
    ) -> GrepvineLogEvent {
        GrepvineLogEvent(
            time: SystemClock.wall(), level: level, source: configuration.name, name: name,
            fields: fields.map {
                ($0.key, String(decoding: $0.value.utf8.prefix(Self.maxFieldLength), as: UTF8.self))
            })
    }

    func increment(_ counter: ClientCounter, by amount: Int = 1) {
        counts[counter]?.value.add(amount, ordering: .relaxed)
    }

    /// Returns the increments of a counter since the last call.
    func takeCount(of counter: ClientCounter) -> Int {
        counts[counter]?.value.exchange(0, ordering: .relaxed) ?? 0
    }

    /// Queues a measurement if a metrics recorder is set.
    func measure(_ report: Report) {
        if configuration.hooks.metrics != nil { post(report) }
    }

    /// Queues a report, or counts it as dropped if the queue is full.
    func post(_ report: Report) {
        guard case .success(let queue) = reports, !queue.post(report) else { return }
        increment(.droppedReports)
    }
}

extension GrepvineLogEvent.Level {
    fileprivate var bit: UInt8 {
        switch self {
        case .debug: 1
        case .info: 2
        case .warning: 4
        case .error: 8
        }
    }
}

/// The events of the client's event loop. None has a key, a value or the message of a failed
/// request, which can quote a key.
extension ClientInstruments {
    func connected(to address: GrepvineAddress, _ welcome: HandshakeWelcome) {
        connections.add(1, ordering: .relaxed)
        log(
            .info, "connected",
            [
                "address": "\(address)", "node": welcome.name,
                "protocol": "\(welcome.protocolVersion)",
            ])
    }

    /// Records that a link is about to be closed, for any reason.
    func closing(_ link: NodeLink) {
        guard link.state == .ready else { return }
        connections.subtract(1, ordering: .relaxed)
        log(.debug, "connection-closed", ["address": "\(link.address)"])
    }

    /// Records the failure of a connection or attempt, before the link is reset. A failure that
    /// repeats the previous one is logged at debug level.
    func failing(_ link: NodeLink, _ failure: GrepvineError) {
        increment(.connectionFailures)
        // A node that rejects credentials may name them in its message.
        let isRejection = failure.code == .unauthenticated || failure.code == .unauthorized
        log(
            link.lastFailure?.code == failure.code ? .debug : .warning,
            link.state == .ready ? "connection-lost" : "connection-failed",
            [
                "address": "\(link.address)", "error": failure.code.rawValue,
                "reason": isRejection ? "the node rejected the credentials" : failure.message,
            ])
    }

    func avoiding(_ link: NodeLink) {
        log(.warning, "node-unresponsive", ["address": "\(link.address)"])
    }

    func adopted(_ topology: Topology) {
        log(
            .info, "topology-changed",
            [
                "cluster": topology.cluster, "epoch": "\(topology.epoch)",
                "members": "\(topology.members.count)",
            ])
    }

    func topologyRefreshFailed(_ code: GrepvineError.Code) {
        log(.debug, "topology-refresh-failed", ["error": code.rawValue])
    }

    /// Records that a call is sent again, or passed to a coordinator after a fan-out.
    func retrying(_ call: PendingCall, reason: @autoclosure () -> String) {
        guard let operation = call.operation else { return }
        increment(.retries)
        log(.debug, "retrying", ["operation": operation.name.rawValue, "reason": reason()])
    }
}
