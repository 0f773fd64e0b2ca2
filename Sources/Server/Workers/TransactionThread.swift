import Glibc
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport
import Synchronization

/// The worker for long runs of scripts and blocks (docs/design/atomic-commands.md). It reads the
/// node's copies of undeclared keys and chunks through the `NodeGate`.
final class TransactionThread: Sendable {
    private let worker: TaskThread<(TransactionExecution, TransactionID)>
    private let isCancelled = Atomic(false)
    private let skippedTime = Atomic<Int64>(0)
    private let running = Atomic(0)
    private let waiting = Atomic(false)

    init(name: String, wakeup: Wakeup) throws(SocketError) {
        // At a lower priority, the thread yields a busy core to the nodes' threads.
        worker = try Worker("\(name)-scripts", isBackground: true, wakeup: wakeup)
    }

    /// Whether a run is in progress, so that the event loop must open the gate while it sleeps.
    var isRunning: Bool { running.load(ordering: .relaxed) > 0 }

    /// Whether the run waits for the gate.
    var isWaiting: Bool { waiting.load(ordering: .relaxed) }

    /// - Parameter read: Returns the node's copy of a key, and runs inside the gate.
    func run(
        _ task: TransactionTask, gate: NodeGate,
        read: @escaping @Sendable (GrepvineKey) -> StoredValue?
    ) {
        isCancelled.store(false, ordering: .relaxed)
        skippedTime.store(0, ordering: .relaxed)
        running.add(1, ordering: .relaxed)
        _ = worker.post { [self] in
            defer { running.subtract(1, ordering: .relaxed) }
            let execution = task.perform {
                self.readClock()
            } localValue: { key in
                defer { waiting.store(false, ordering: .relaxed) }
                while !isCancelled.load(ordering: .relaxed) {
                    if let value = gate.enter({ .some(read(key)) }) { return value }
                    waiting.store(true, ordering: .relaxed)
                    usleep(50)
                }
                return nil
            }
            return (execution, task.id)
        }
    }

    /// Once a run is cancelled, every reading is an hour later, even if the run has not begun.
    private func readClock() -> Int64 {
        let step: Int64 = isCancelled.load(ordering: .relaxed) ? 3_600_000_000_000 : 0
        return ScriptClock.read() + skippedTime.add(step, ordering: .relaxed).newValue
    }

    func cancel() { isCancelled.store(true, ordering: .relaxed) }

    func takeReports() -> [(TransactionExecution, TransactionID)] {
        worker.takeReports()
    }

    func start() throws(ThreadShortage) { try worker.start() }

    func stop() {
        cancel()
        worker.stop()
    }
}

extension GrepvineServer {
    func execute(_ task: TransactionTask) {
        transactionThread.run(task, gate: gate) { [unowned self] key in
            let value = node.replica.localValue(of: key, node.context)
            // A read that finds a corrupt record starts a recovery.
            if !node.context.isDrained { wakeup.signal() }
            return value
        }
    }

    /// Gives a long run a fifth of the time of an event loop that is too busy to sleep.
    func lendNodeIfAwaited() {
        guard transactionThread.isWaiting, nextLoan <= now.instant else { return }
        gate.open()
        usleep(500)
        gate.close()
        nextLoan = SystemClock.instant() + .milliseconds(2)
    }
}
