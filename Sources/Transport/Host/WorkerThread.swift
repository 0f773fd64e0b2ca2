import CLinux

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// A named POSIX thread that runs one closure and must be joined. Use `detach` to start a thread
/// that is never joined.
package final class WorkerThread: @unchecked Sendable {
    // Sendable: `thread` is written once, during initialisation, before the object is shared.
    private var thread = pthread_t()

    /// The thread name and closure, boxed to pass through `pthread_create`.
    private final class StartArguments {
        let name: String
        let body: @Sendable () -> Void

        init(_ name: String, _ body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    package init(_ name: String, body: @escaping @Sendable () -> Void) {
        let code = Self.create(&thread, StartArguments(name, body))
        precondition(code == 0, "pthread_create: error \(code)")
    }

    /// Runs `body` on a new detached thread. Returns false, without running `body`, if the system
    /// cannot create a thread.
    package static func detach(_ name: String, body: @escaping @Sendable () -> Void) -> Bool {
        var thread = pthread_t()
        guard create(&thread, StartArguments(name, body)) == 0 else { return false }
        pthread_detach(thread)
        return true
    }

    private static func create(_ thread: inout pthread_t, _ start: StartArguments) -> Int32 {
        let argument = Unmanaged.passRetained(start)
        let code = pthread_create(
            &thread, nil,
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
    package func join() { pthread_join(thread, nil) }
}
