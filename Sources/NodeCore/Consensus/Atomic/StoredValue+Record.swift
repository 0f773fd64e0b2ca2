package import GrepvineDataTypes
package import GrepvineDistCore

extension StoredValue {
    package init(_ record: Record) {
        if let header = record.header {
            self.init(omitting: header.length, header.contentType, expiry: record.expiry)
        } else {
            self.init(recordBytes: record.value, record.contentType, recordExpiry: record.expiry)
        }
        stamp = record.stamp
    }
}

extension Record {
    /// Creates the record for a command's result, with the ballot as its version. A nil value gives
    /// a tombstone.
    init(_ key: GrepvineKey, _ value: StoredValue?, _ ballot: GrepvineVersion) {
        guard let value else {
            self = .tombstone(key, ballot)
            return
        }
        let contents = value.recordContents
        self.init(
            key: key, version: ballot, expiry: contents.expiry, contentType: value.contentType,
            value: contents.bytes, stamp: value.stamp)
    }
}
