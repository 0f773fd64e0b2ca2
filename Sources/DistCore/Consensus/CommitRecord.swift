/// The complete write set of a transaction, stored under its own key before any of the
/// transaction's keys is written. Storing it is the commit point: any node
/// that finds the record applies its writes.
package struct CommitRecord: Hashable, Sendable {
    /// Identifies one attempt of a transaction, and determines the key of its commit record.
    package struct ID: Hashable, Sendable {
        /// The partition that stores the commit record: that of one of the transaction's keys.
        package let partition: Partition
        /// Distinguishes the concurrent transactions of one node. Later transactions reuse the
        /// index, and with it the key under which the commit record is stored.
        package let index: UInt32
        /// The first ballot of the attempt, which is unique to it.
        package let ballot: Version

        package init(partition: Partition, index: UInt32, ballot: Version) {
            self.partition = partition
            self.index = index
            self.ballot = ballot
        }

        package var key: Key {
            InternalKey.key(
                in: partition, suffix: Array("t\(ballot.origin.hexadecimal)-\(index)".utf8))
        }
    }

    /// The maximum size in bytes, chosen to fit into one frame between nodes.
    package static let maxSize = 16 << 20

    /// The transaction. A part of a large commit record is stored under another key than `id.key`.
    package let id: ID
    /// The records to write, with their final versions.
    package let records: [Record]

    package init(id: ID, records: [Record]) {
        self.id = id
        self.records = records
    }

    /// Encodes the partition and index (8 bytes), the ballot, and each record in its stored form,
    /// prefixed by a 4-byte length.
    package func encoded() -> [UInt8] {
        let stored = records.map { $0.encoded() }
        var bytes = ByteWriter(capacity: stored.reduce(24) { $0 + $1.count + 4 })
        bytes.write(id.packed)
        bytes.write(id.ballot)
        for record in stored {
            bytes.write(UInt32(record.count))
            bytes.write(raw: record)
        }
        return bytes.bytes
    }

    package init?(decoding bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard let packed = reader.readUInt64(), let version = reader.readVersion(),
            let id = ID(packed: packed, ballot: version)
        else { return nil }
        var records: [Record] = []
        while reader.remaining > 0 {
            guard let count = reader.readUInt32(), let stored = reader.read(count: Int(count)),
                let record = unsafe Record(decoding: Array(stored).span.bytes)
            else { return nil }
            records.append(record)
        }
        self.init(id: id, records: records)
    }
}

extension CommitRecord.ID {
    /// The partition (high 32 bits) and index (low 32 bits), as stored in frames and commit
    /// records.
    package var packed: UInt64 { UInt64(partition.number) << 32 | UInt64(index) }

    /// Reads the ID of an encoded commit record, without decoding its records.
    package init?(ofEncoded bytes: [UInt8]) {
        guard let header = CommitRecord(decoding: Array(bytes.prefix(24))) else { return nil }
        self = header.id
    }

    /// Unpacks an ID. Returns nil if the partition number is out of range.
    package init?(packed: UInt64, ballot: Version) {
        guard packed >> 32 < Partition.count else { return nil }
        self.init(
            partition: Partition(number: UInt16(packed >> 32)),
            index: UInt32(truncatingIfNeeded: packed), ballot: ballot)
    }
}
