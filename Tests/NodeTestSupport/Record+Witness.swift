import GrepvineDistCore
import GrepvineStorage

extension Record {
    /// Calls `body` with the witness of a large value, as a full owner would send it.
    func withWitness(_ body: (RecordView) -> Void) {
        let store = RecordStore(
            configuration: StoreConfiguration(segmentSize: 1 << 14, firstSegmentSize: 4096, seed: 1)
        )
        var witness: [UInt8] = []
        let isLarge = encoded().withUnsafeBytes {
            store.appendWitness(of: RecordView(start: $0.baseAddress!), to: &witness)
        }
        precondition(isLarge, "the value of \(key) cannot have a witness")
        witness.withUnsafeBytes { body(RecordView(start: $0.baseAddress!)) }
    }
}
