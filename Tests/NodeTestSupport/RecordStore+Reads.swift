import GrepvineDistCore

@testable import GrepvineStorage

extension RecordStore {
    /// The reads of the key that eviction has counted, up to 3.
    func readCount(of key: GrepvineKey) -> Int {
        let hash = hash(of: key)
        return key.bytes.withUnsafeBytes {
            table.slot(of: $0, hash)?.frequency ?? 0
        }
    }
}
