import CPOSIX

/// A named POSIX thread that runs one closure and must be joined. Use `detach` to start a thread
/// that is never joined.
package final class WorkerThread: @unchecked Sendable {
    // Sendable: `thread` is written once, during initialisation, before the object is shared.
    private var thread: UInt64 = 0

    /// The thread name and closure, boxed to pass through `pthread_create`.
    private final class StartArguments {
        let name: String
        let body: @Sendable () -> Void

        init(_ name: String, _ body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// Returns nil if the system cannot create a thread.
    package init?(ifPossible name: String, body: @escaping @Sendable () -> Void) {
        guard Self.create(&thread, StartArguments(name, body)) == 0 else { return nil }
    }

    /// Runs `body` on a new detached thread. Returns false, without running `body`, if the system
    /// cannot create a thread.
    package static func detach(_ name: String, body: @escaping @Sendable () -> Void) -> Bool {
        var thread: UInt64 = 0
        guard create(&thread, StartArguments(name, body)) == 0 else { return false }
        grepvine_thread_detach(thread)
        return true
    }

    private static func create(_ thread: inout UInt64, _ start: StartArguments) -> Int32 {
        let argument = Unmanaged.passRetained(start)
        let code = grepvine_thread_create(
            &thread,
            { argument in
                let start = Unmanaged<StartArguments>.fromOpaque(argument!).takeRetainedValue()
                grepvine_name_thread(String(start.name.prefix(15)))
                start.body()
                return nil
            }, argument.toOpaque())
        if code != 0 { argument.release() }
        return code
    }

    /// Blocks until the thread's closure has returned. Call only once.
    package func join() { grepvine_thread_join(thread) }
}
