import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// The thread that calls a client's logger and metrics recorder. It holds no lock while it does,
/// and nothing but `stop` waits for it.
struct HookReporter: Sendable {
    /// The longest time for which a stopping client waits for its hooks.
    private static let flushTimeout = Duration.seconds(1)

    let instruments: ClientInstruments
    let queue: Mailbox<ClientInstruments.Report>
    let nearCache: SharedNearCache?
    /// Signalled when the thread has delivered its last report.
    let finished: Wakeup

    /// Starts the thread. Returns false if the system cannot create one.
    func start() -> Bool { WorkerThread.detach("grepvine-hooks") { [self] in run() } }

    /// Ends the thread, and blocks until it has delivered the queued reports or `flushTimeout` has
    /// passed.
    func stop() {
        queue.close()
        // Without a poller the client stops at once, and the reports are delivered afterwards.
        guard let poller = try? Poller(capacity: 1),
            (try? poller.add(finished.descriptor, token: 0, interest: .read)) != nil
        else { return }
        _ = try? poller.wait(timeout: Self.flushTimeout)
    }

    private func run() {
        let configuration = instruments.configuration
        let metrics = configuration.hooks.metrics.map {
            ClientMetrics($0, client: configuration.name)
        }
        queue.serve {
            reportState(to: metrics)
        } _: { reports in
            for report in reports { deliver(report, to: metrics) }
            reportState(to: metrics)
        }
        reportState(to: metrics)
        finished.signal()
    }

    private func deliver(_ report: ClientInstruments.Report, to metrics: ClientMetrics?) {
        switch report {
        case .log(let event): log(event)
        case .operation(let name, let duration, let errorType):
            metrics?.record(name, duration, errorType: errorType)
        }
    }

    private func log(_ event: GrepvineLogEvent) {
        guard let logger = instruments.configuration.hooks.logger, logger.isEnabled(event.level)
        else { return }
        logger.log(event)
    }

    /// Reports the values that are sampled instead of queued, and so are never dropped.
    private func reportState(to metrics: ClientMetrics?) {
        instruments.refreshLogLevels()
        for counter in ClientCounter.allCases {
            let count = instruments.takeCount(of: counter)
            metrics?.add(count, to: counter)
            if counter == .droppedReports, count > 0 {
                log(instruments.makeEvent(.warning, "reports-dropped", ["count": "\(count)"]))
            }
        }
        guard let metrics else { return }
        metrics.set(.connections, to: instruments.connections.load(ordering: .relaxed))
        if let statistics = nearCache?.statistics { metrics.record(statistics) }
    }
}
