import GrepvineDistCore
import Testing

@testable import GrepvineQueries

@Suite("Pacing of a journal's batches")
struct BatchPacerTests {
    @Test(
        "a large burst is followed by a pause of its own length, unless the node was idle",
        arguments: [
            (511, 3, 3), (1000, 3, 6), (1000, 15, 20), (1000, 50, 50), (90_000, 150, 200),
        ])
    func pause(entries: Int, nextIteration: Int, resumption: Int) {
        var pacer = BatchPacer()
        let start = Instant.start + .seconds(1)
        _ = pacer.allowsBatches(at: start)
        pacer.record(entries: entries)
        let first = (nextIteration...1000).first {
            pacer.allowsBatches(at: start + .milliseconds($0))
        }
        #expect(first == resumption)
    }
}
