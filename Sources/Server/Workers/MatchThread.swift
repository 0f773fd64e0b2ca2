import CLinux
import GrepvineScan
import GrepvineTransport

/// Worker thread that matches changed documents for followed greps. It is separate from the search
/// thread, so that neither waits for the other (docs/design/change-feed.md), and it starts with the
/// first command.
final class MatchThread: @unchecked Sendable {
    // Sendable: only the node's thread uses `worker`; everything else is shared through mailboxes.
    /// The mailboxes need no capacity: a node has a limited number of followers, and each is in one
    /// task at a time. A dropped message would stall a follower.
    private let commands: Mailbox<ChangeMatchCommand>
    let reports: Mailbox<[ChangeMatchReport]>
    private let name: String
    private var worker: WorkerThread?

    /// - Parameter wakeup: Wakes the node's thread when reports are ready.
    init(name: String, wakeup: Wakeup) throws(SocketError) {
        self.name = name
        commands = Mailbox(capacity: .max, wakeup: try Wakeup())
        reports = Mailbox(capacity: .max, wakeup: wakeup)
    }

    func submit(_ command: ChangeMatchCommand) {
        guard commands.post(command), worker == nil else { return }
        worker = WorkerThread("\(name)-match") { self.run() }
    }

    func stop() {
        commands.close()
        worker?.join()
    }

    private func run() {
        // A short time slice lets the thread run soon after it wakes. At the search thread's
        // priority, an expensive pattern takes only a part of a busy core from the node's thread.
        grepvine_lower_thread_priority(5)
        grepvine_shorten_time_slice()
        let matcher = ChangeMatcher()
        var arrived: [ChangeMatchCommand] = []
        func exchange(_ ready: [ChangeMatchReport]) {
            if !ready.isEmpty { _ = reports.post(ready) }
            if commands.hasClosed { matcher.shutDown() }
            commands.drain(into: &arrived)
            for command in arrived { matcher.submit(command) }
            arrived.removeAll(keepingCapacity: true)
        }
        commands.serve { batch in
            for command in batch { matcher.submit(command) }
            while matcher.hasWork, !commands.hasClosed {
                matcher.advance(clock: { SystemClock.instant() }, exchange: exchange)
            }
        }
    }
}
