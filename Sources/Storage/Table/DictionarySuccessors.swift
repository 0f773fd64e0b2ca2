import GrepvineCompression

/// The dictionaries that replace outdated ones during a full compaction, chosen for each segment.
final class DictionarySuccessors {
    /// The id of the successor of each old dictionary, by the serial number of a segment.
    private var ids: [UInt64: [UInt32: UInt32]] = [:]
    /// The compressors for the current segment, by the content of their dictionaries.
    private var compressors: [ObjectIdentifier: BlockCompressor] = [:]
    /// The bytes that have been sampled and compressed since startup.
    private(set) var workedBytes = 0

    func successor(of id: UInt32, in serial: UInt64) -> UInt32? { ids[serial]?[id] }

    func setSuccessor(_ successor: UInt32, of id: UInt32, in serial: UInt64) {
        ids[serial, default: [:]][id] = successor
        compressors = [:]
    }

    func removeAll() {
        ids = [:]
        compressors = [:]
    }

    func didSample(_ bytes: Int) { workedBytes += bytes }

    func compress(_ record: RecordView, with dictionary: ValueDictionary) -> [UInt8] {
        let key = ObjectIdentifier(dictionary.content)
        let compressor = compressors[key] ?? BlockCompressor(dictionary.content)
        compressors[key] = compressor
        workedBytes += record.size
        var copy: [UInt8] = []
        record.appendCompressed(
            compressor.compress(record.value), dictionary: dictionary.id, to: &copy)
        return copy
    }
}
