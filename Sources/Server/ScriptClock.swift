import CPOSIX

/// The clock for the time limit of scripts and transactions.
enum ScriptClock {
    /// Returns the CPU time of the calling thread in nanoseconds.
    static let read: @Sendable () -> Int64 = {
        #if DEBUG
            // Unoptimised commands are that much slower, and the same scripts must fit.
            return grepvine_thread_time() / 10
        #else
            return grepvine_thread_time()
        #endif
    }
}
