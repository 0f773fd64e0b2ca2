import GrepvineCompression

/// Totals of a store's compressed values, in memory and spilled.
package struct CompressionStatistics: Hashable, Sendable {
    package var values = 0
    /// The bytes by which the records are smaller than their originals.
    package var savedBytes = 0
    package var dictionaries = 0
    package var dictionaryBytes = 0
    /// The original bytes that writes had to compress since startup, because the worker was behind.
    package var inlineBytes: UInt64 = 0
}

/// A store's dictionaries, and the counts of the live records that use them.
struct DictionaryTable {
    private struct Usage {
        /// The serial number of the dictionary's file in the log.
        let file: UInt64?
        /// A second copy, so that one flipped bit does not destroy all of the values.
        let spare: [UInt8]
        var values = 0
        var peakValues = 0
    }

    private(set) var all: [ValueDictionary] = []
    /// One entry for each of `all`.
    private var usage: [Usage] = []
    /// The ids of the dictionaries whose values are to be compressed again with another.
    private(set) var retired: [UInt32] = []
    /// The ids of the dictionaries that a full compaction is replacing.
    var outdated: [UInt32] = []
    /// The number of compressed records whose originals are large.
    private(set) var largeValues = 0
    private(set) var statistics = CompressionStatistics()

    static let maxCount = 32

    /// The dictionaries that further values may use.
    var active: [ValueDictionary] {
        all.filter { !retired.contains($0.id) && !outdated.contains($0.id) }
    }
    var files: [UInt64] { usage.compactMap(\.file) }

    mutating func insert(_ dictionary: ValueDictionary, file: UInt64?) {
        all.append(dictionary)
        usage.append(Usage(file: file, spare: Array(dictionary.content.bytes)))
        statistics.dictionaries += 1
        statistics.dictionaryBytes += dictionary.footprint
    }

    /// Counts a compressed record that enters (1) or leaves (-1) the key index.
    @inline(never)
    mutating func count(_ record: RecordView, by change: Int) {
        statistics.values += change
        statistics.savedBytes += change * (record.originalSize - record.size)
        if record.originalSize > PartitionCounters.largeRecordThreshold { largeValues += change }
        guard let index = all.firstIndex(where: { $0.id == record.dictionaryID }) else { return }
        usage[index].values += change
        usage[index].peakValues = max(usage[index].peakValues, usage[index].values)
    }

    /// Stops counting all records.
    mutating func resetCounts() {
        statistics.values = 0
        statistics.savedBytes = 0
        largeValues = 0
        for index in usage.indices { usage[index].values = 0 }
    }

    /// Replaces damaged dictionaries with their spare copies, and returns the ids of those for
    /// which that failed.
    mutating func repair() -> [UInt32] {
        var lost: [UInt32] = []
        for index in all.indices where !all[index].isIntact {
            let spare = ValueDictionary(usage[index].spare.withUnsafeBytes { BlockDictionary($0) })
            if spare.id == all[index].id { all[index] = spare } else { lost.append(all[index].id) }
        }
        return lost
    }

    /// Retires the dictionaries that have lost seven eighths of their values.
    /// Returns whether there were any.
    mutating func retireObsolete() -> Bool {
        let count = retired.count
        for (dictionary, usage) in zip(all, usage) where !retired.contains(dictionary.id) {
            if usage.values * 8 < usage.peakValues {
                retired.append(dictionary.id)
            }
        }
        return retired.count > count
    }

    /// Removes the dictionaries that no value uses, and returns their files.
    mutating func removeUnused(except kept: UInt32?) -> [UInt64] {
        var files: [UInt64] = []
        for index in all.indices.reversed() where usage[index].values == 0 && all[index].id != kept
        {
            let dictionary = all.remove(at: index)
            retired.removeAll { $0 == dictionary.id }
            outdated.removeAll { $0 == dictionary.id }
            statistics.dictionaries -= 1
            statistics.dictionaryBytes -= dictionary.footprint
            if let file = usage.remove(at: index).file { files.append(file) }
        }
        return files
    }
}
