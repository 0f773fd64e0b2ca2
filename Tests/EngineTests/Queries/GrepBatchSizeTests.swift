import GrepvineDistCore
import GrepvineScan
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineQueries

@Suite("Batches of grep hits")
struct GrepBatchSizeTests {
    @Test("batches double while they are consumed quickly, and start over after a delay")
    func growth() {
        var limit = BatchLimit(maximum: 1024)
        var sizes = [limit.documents]
        for delay in [1, 1, 1, 1, 5000, 5000, 1] {
            limit.record(delay: .milliseconds(delay))
            sizes.append(limit.documents)
        }
        #expect(sizes == [128, 256, 512, 1024, 1024, 128, 128, 256])
    }
}
