import GrepvineDistCore
import Testing

@Suite("The hash of a key in a node's index")
struct KeyHashTests {
    @Test("keys that cancel a constant of FastHash have different hashes")
    func craftedKeys() {
        // Without the secret, these bytes would make the first factor zero.
        let prefix: [UInt8] = [0xdb, 0x28, 0xb4, 0xa0, 0xd1, 0x7e, 0x03, 0xe7]
        let keys = ["aaaaaaaa", "bbbbbbbb"].map { prefix + Array($0.utf8) }
        let seed = UInt64(0x1234_5678_9abc_def1)
        let partition = Partition(number: 0)
        let hashes = keys.map { key in
            key.withRawSpan { KeyHash($0, partition: partition, seed: seed) }
        }
        #expect(hashes[0] != hashes[1])
    }
}
