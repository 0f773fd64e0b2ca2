import GrepvineCompression
import GrepvineDistCore

/// The dictionaries in the log, and the reading of compressed values.
///
/// Each dictionary has a file, which is written before any record that uses it. Uncompressed
/// records stay in the log until a checkpoint has synced the dictionary's file.
extension RecordStore {
    /// Returns a record of this store with a readable value, or nil if it is corrupt. The result is
    /// valid until the next mutation, and the next call of this method or of `load`.
    @inline(__always)
    package func original(of record: RecordView) -> RecordView? {
        guard record.isFullRecordValid else { return nil }
        return record.isCompressed ? decompressor.original(of: record, dictionaries.all) : record
    }

    /// Adds a dictionary. Returns false if its id is taken or the log has no space.
    mutating func add(_ dictionary: ValueDictionary) -> Bool {
        guard dictionaries.all[id: dictionary.id] == nil else { return false }
        var file: UInt64?
        if segmentLog != nil {
            // Many values depend on these bytes, so the file has a second copy.
            let marker = LogMarker.dictionary(dictionary)
            file = addFile(of: [marker.record, marker.record])
            guard file != nil else { return false }
        }
        dictionaries.insert(dictionary, file: file)
        return true
    }

    private mutating func addFile(of records: [Record]) -> UInt64? {
        let size = Self.size(ofBatch: records)
        guard let file = MemorySegment(bytes: size + MemorySegment.padding) else { return nil }
        var next = file.base
        for record in records {
            record.withSource {
                RecordWriter.write($0, at: next)
                next += $0.size
            }
        }
        return segments.addFile(file, length: size)
    }

    /// Restores the dictionaries among a previous boot's files, and returns the other files, which
    /// can then be adopted. A file that has lost one of its copies is written again.
    package mutating func adoptDictionaries(from files: [PersistedSegment]) -> [PersistedSegment] {
        // Records written during loading go to new files.
        inheritLog(freed: [], next: (files.map(\.serial).max() ?? 0) + 1)
        for file in files {
            guard let dictionary = file.dictionary else { continue }
            if dictionaries.all[id: dictionary.id] != nil || file.count < 2 && add(dictionary) {
                segments.discard(file.serial)
            } else {
                dictionaries.insert(dictionary, file: file.serial)
            }
        }
        return files.filter { $0.dictionary == nil }
    }

    func lacksDictionary(for record: RecordView) -> Bool {
        record.isCompressed && dictionaries.all[id: record.dictionaryID] == nil
    }
}
