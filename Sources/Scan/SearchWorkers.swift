/// An instruction to the workers of a search. Only `stop` takes effect within a document.
package enum SearchSignal: UInt8, Sendable {
    case proceed, interrupt, stop
}

/// The threads among which a search divides its segments (docs/design/grep.md).
package protocol SearchWorkers: AnyObject {
    /// The number of workers. Worker 0 is the thread that calls `run`.
    var count: Int { get }
    /// The bytes that a search visits alone before it uses the other workers.
    var minBytes: Int { get }
    /// A variable that all workers may read and write at once.
    var signal: SearchSignal { get set }

    /// Calls `body` once for each job in `0..<jobs`, and returns when all calls have returned. A
    /// worker runs one job at a time. While the calling thread waits for the others, it calls
    /// `whileWaiting` about once per millisecond.
    func run(jobs: Int, _ body: (_ job: Int, _ worker: Int) -> Void, whileWaiting: () -> Void)

    /// Lets other threads use the processor. Every worker but 0 calls it often during a job.
    func yield(worker: Int)
}
