import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

extension GrepPosition {
    /// Returns whether the document with the given key may have hits that earlier pages did not
    /// return.
    fileprivate func mayHaveUnreturnedHits(_ candidateKey: UnsafeRawBufferPointer) -> Bool {
        key.bytes.withUnsafeBytes {
            line > 0
                ? !candidateKey.lexicographicallyPrecedes($0)
                : $0.lexicographicallyPrecedes(candidateKey)
        }
    }
}

extension SearchTask {
    /// Returns whether the search covers this record: an unexpired value in a requested partition
    /// that passes the filters and follows the resume position.
    func isInScope(_ record: RecordView, _ selector: DocumentSelector) -> Bool {
        guard record.kind == .value, partitions.contains(record.partition) else { return false }
        if let expiry = record.expiry, expiry <= time { return false }
        guard
            selector.admits(
                key: record.key, contentType: record.contentType, written: record.clock.wall)
        else { return false }
        if let position, !position.mayHaveUnreturnedHits(record.key) { return false }
        guard let after else { return true }
        return after.bytes.withUnsafeBytes { $0.lexicographicallyPrecedes(record.key) }
    }
}
