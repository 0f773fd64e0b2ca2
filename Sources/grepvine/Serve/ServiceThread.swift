import Glibc
import GrepvineDistCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// The thread that runs a `ServiceState`: it probes the nodes and notifies the service manager.
/// Without a manager it wakes only for signals.
final class ServiceThread: @unchecked Sendable {
    // Sendable: the lock guards `inbox`, and the other properties are immutable.

    /// Input from other threads. It holds each kind of event at most once.
    private struct Inbox {
        var events: [ServiceState.Event] = []
        var servers: [GrepvineServer] = []
        /// The replies to the current probe, by node.
        var reports: [EventLoopReport?] = []
        var isFinished = false
    }

    private let lock = Lock()
    private var inbox = Inbox()
    private let wakeup: Wakeup
    private let socket: NotifySocket?
    private let console: Console

    private init(_ console: Console) throws(SocketError) {
        wakeup = try Wakeup()
        socket = NotifySocket(console.variables)
        self.console = console
    }

    /// Handles signals and notifies the service manager while `load` creates the nodes and while
    /// they run.
    static func supervise(on console: Console, load: () throws -> [GrepvineServer]) throws {
        let service = try ServiceThread(console)
        // Process 1 of a container ignores signals that it has no handler for, so the handlers
        // must be in place during a long recovery too.
        ShutdownSignals.install(reload: { service.post(.reload) }, stop: service.stop)
        let thread: WorkerThread
        do { thread = try WorkerThread.start("service") { service.run() } } catch {
            throw CommandError(error.description, .temporaryFailure)
        }
        defer {
            service.post(.stop)
            service.update { $0.isFinished = true }
            thread.join()
        }
        let servers = try load()
        service.update { $0.servers = servers }
        service.post(.loaded)
        try PerCoreNodes.run(servers)
    }

    @Sendable private func stop() {
        let servers = lock.withLock { inbox.servers }
        // Recovery can be interrupted at any point, and nothing has been served yet.
        guard !servers.isEmpty else { _exit(0) }
        post(.stop)
        for server in servers { server.shutDown() }
    }

    private func post(_ event: ServiceState.Event) {
        update { if !$0.events.contains(event) { $0.events.append(event) } }
    }

    private func update(_ change: (inout Inbox) -> Void) {
        lock.withLock { change(&inbox) }
        wakeup.signal()
    }

    private func run() {
        var state = ServiceState(watchdog: socket?.watchdog)
        var nextTick = socket == nil ? nil : SystemClock.instant()
        var hasFailed = false
        while true {
            wakeup.wait(for: nextTick.map { $0 - SystemClock.instant() })
            var input = lock.withLock {
                defer { inbox.events = [] }
                return inbox
            }
            if let due = nextTick, due <= SystemClock.instant() {
                nextTick = SystemClock.instant() + state.interval
                input.events.append(.tick)
            }
            for effect in input.events.flatMap({ state.handle($0) }) {
                switch effect {
                case .probe(let isReloading): probe(input.servers, reloading: isReloading)
                case .notify(let assignments):
                    do { try socket?.send(assignments) } catch {
                        if !hasFailed { console.warn(error.message) }
                        hasFailed = true
                    }
                }
            }
            if input.isFinished { return }
        }
    }

    private func probe(_ servers: [GrepvineServer], reloading: Bool) {
        lock.withLock { inbox.reports = servers.map { _ in nil } }
        for (index, server) in servers.enumerated() {
            server.probe(reloading: reloading) { report in
                self.update { inbox in
                    inbox.reports[index] = report
                    guard !inbox.reports.contains(nil) else { return }
                    inbox.events.append(.replied(inbox.reports.compactMap(\.self)))
                }
            }
        }
    }
}
