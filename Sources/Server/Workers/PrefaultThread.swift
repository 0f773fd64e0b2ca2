import CLinux
import GrepvineStorage
import GrepvineTransport

/// Worker thread that prefaults memory which the store is about to use, so that requests do not
/// wait for page faults.
final class PrefaultThread: @unchecked Sendable {
    // Sendable: all state is immutable except `worker`, which only the node's thread uses.
    private let pages: Mailbox<HugePageToPrefault>
    private var worker: WorkerThread?

    init() throws(SocketError) { pages = Mailbox(capacity: 4, wakeup: try Wakeup()) }

    func start(name: String) {
        worker = WorkerThread("\(name)-pages") { [pages] in
            // Runs at normal priority, because the node's thread cannot map or unmap memory while a
            // prefault is in progress.
            grepvine_shorten_time_slice()
            pages.serve { for page in $0 { page.prefault() } }
        }
    }

    /// Queues a page. If the queue is full the page is skipped, and the node's thread takes the
    /// page fault.
    func prefault(_ page: HugePageToPrefault) { _ = pages.post(page) }

    func stop() {
        pages.close()
        worker?.join()
    }
}
