import CLinux
import GrepvineStorage
import GrepvineTransport

/// Takes the page faults of a growing store, so that no client waits for them.
final class PageThread: @unchecked Sendable {
    // Sendable: what it holds never changes but for `worker`, which only the node's thread uses.
    private let pages: Mailbox<UpcomingPage>
    private var worker: WorkerThread?

    init() throws(SocketError) { pages = Mailbox(capacity: 4, wakeup: try Wakeup()) }

    func start(name: String) {
        worker = WorkerThread("\(name)-pages") { [pages] in
            // At full priority: while it works, the node's thread cannot map or unmap memory.
            grepvine_shorten_time_slice()
            pages.serve { for page in $0 { page.prefault() } }
        }
    }

    /// When too many pages wait, the node's thread takes the fault itself.
    func prefault(_ page: UpcomingPage) { _ = pages.post(page) }

    func stop() {
        pages.close()
        worker?.join()
    }
}
