/// The dependencies between log files, for tools that must not see the content of a dictionary.
extension PersistedSegment {
    package var dictionaryID: UInt32? { dictionary?.id }

    /// Returns the ids of the dictionary files that the segment's live records need.
    package func requiredDictionaries(dead: DeadRecordBitmap) -> Set<UInt32> {
        var ids: Set<UInt32> = []
        for record in records where record.isCompressed && !dead.contains(offset(of: record)) {
            ids.insert(record.dictionaryID)
        }
        return ids.subtracting([ValueDictionary.empty.id])
    }
}
