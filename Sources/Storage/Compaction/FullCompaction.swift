import GrepvineCompression

/// The state of a pass that replaces all segments and dictionaries (docs/design/jobs.md).
struct FullCompaction {
    /// The first serial number that the pass does not replace; 0 if no pass is running.
    let boundary: UInt64
    /// The bytes that the current slice has scanned and compressed.
    var work = 0
    /// The id of the successor of each old dictionary, by the serial number of a segment.
    private var successors: [UInt64: [UInt32: UInt32]] = [:]
    /// The compressors for the current segment, by the content of their dictionaries.
    private var compressors: [ObjectIdentifier: BlockCompressor] = [:]

    init(boundary: UInt64 = 0) { self.boundary = boundary }

    func successor(of id: UInt32, in serial: UInt64) -> UInt32? { successors[serial]?[id] }

    mutating func setSuccessor(_ successor: UInt32, of id: UInt32, in serial: UInt64) {
        successors[serial, default: [:]][id] = successor
        compressors = [:]
    }

    mutating func compress(_ record: RecordView, with dictionary: ValueDictionary) -> [UInt8] {
        let key = ObjectIdentifier(dictionary.content)
        let compressor = compressors[key] ?? BlockCompressor(dictionary.content)
        compressors[key] = compressor
        work += record.size
        var copy: [UInt8] = []
        record.appendCompressed(
            compressor.compress(record.value), dictionary: dictionary.id, to: &copy)
        return copy
    }
}
