import GrepvineDistCore
import GrepvineScan
import GrepvineTransport
import Testing

@testable import GrepvineEngine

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

    @Test("a batch for a node of protocol version 7 has its hits in msgpack")
    func encodings() {
        let line = DocumentHit.Line(number: 1, offset: 0, text: [97], isMatch: true)
        let hits: HitList = [DocumentHit(key: "k", version: .zero, matchingLines: 1, lines: [line])]
        let msgpack = Response.hits(GrepBatch(stream: 0, hits: hits)).encoded()
        for isPacked in [false, true] {
            let message = GrepBatchMessage(.complete, hits: hits, isPacked: isPacked)
            let bytes = message.encoded()
            #expect(bytes.withUnsafeBytes { GrepBatchMessage(decoding: $0) } == message)
            #expect(bytes[0] == (isPacked ? 0x41 : 1))
            #expect((Array(bytes.suffix(msgpack.count)) == msgpack) != isPacked)
        }
    }
}
