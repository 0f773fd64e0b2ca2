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
        package let ballot: GrepvineVersion

        package init(partition: Partition, index: UInt32, ballot: GrepvineVersion) {
            self.partition = partition
            self.index = index
            self.ballot = ballot
        }

        /// The suffix is `t`, the ballot's origin in 16 hexadecimal digits, `-` and the index.
        package var key: GrepvineKey {
            var suffix: [UInt8] = []
            suffix.reserveCapacity(28)
            suffix.append(UInt8(ascii: "t"))
            for shift in stride(from: 60, through: 0, by: -4) {
                let digit = UInt8((ballot.origin >> shift) & 15)
                suffix.append(
                    digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
            }
            suffix.append(UInt8(ascii: "-"))
            suffix += String(index).utf8
            return InternalKey.key(in: partition, suffix: suffix)
        }
    }

    /// The maximum size in bytes, chosen to fit into one frame between nodes.
    package static let maxSize = 16 << 20

    /// The transaction. A part of a large commit record is stored under another key than `id.key`.
    package let id: ID
    /// The records to write, with their final versions. Those in `deltas` have no value.
    package private(set) var records: [Record]
    /// The values that are given as differences from the ones that the transaction has read.
    package private(set) var deltas: [GrepvineKey: ValueDelta] = [:]

    /// The flag in the length of an entry that has a delta.
    private static let hasDelta: UInt32 = 1 << 31

    package init(id: ID, records: [Record], deltas: [GrepvineKey: ValueDelta] = [:]) {
        self.id = id
        self.records = records
        for index in records.indices where !deltas.isEmpty {
            guard let delta = deltas[records[index].key] else { continue }
            self.deltas[records[index].key] = delta
            self.records[index].value = []
        }
    }

    /// Encodes the partition and index (8 bytes), the ballot, and each record in its stored form,
    /// prefixed by a 4-byte length. A delta takes the place of its record's value, and the version
    /// and hash of its base follow the record.
    package func encoded() -> [UInt8] {
        var bytes = ByteWriter(
            capacity: records.reduce(24) { $0 + $1.key.bytes.count + $1.value.count + 52 })
        bytes.write(id.packed)
        bytes.write(id.ballot)
        for var record in records {
            let delta = deltas[record.key]
            if let delta { record.value = delta.encoded }
            bytes.write(UInt32(record.encodedSize) | (delta == nil ? 0 : Self.hasDelta))
            bytes.write(record)
            guard let delta else { continue }
            bytes.write(delta.baseVersion)
            bytes.write(delta.baseHash)
        }
        return bytes.bytes
    }

    package init?(decoding bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard let packed = reader.readUInt64(), let version = reader.readVersion(),
            let id = ID(packed: packed, ballot: version)
        else { return nil }
        self.id = id
        records = []
        while reader.remaining > 0 {
            guard let count = reader.readUInt32(),
                let stored = reader.read(count: Int(count & ~Self.hasDelta)),
                var record = Array(stored).withRawSpan({ Record(decoding: $0) })
            else { return nil }
            if count & Self.hasDelta != 0 {
                guard let base = reader.readVersion(), let hash = reader.readUInt64() else {
                    return nil
                }
                deltas[record.key] = ValueDelta(
                    baseVersion: base, baseHash: hash, encoded: record.value)
                record.value = []
            }
            records.append(record)
        }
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
    package init?(packed: UInt64, ballot: GrepvineVersion) {
        guard packed >> 32 < Partition.count else { return nil }
        self.init(
            partition: Partition(number: UInt16(packed >> 32)),
            index: UInt32(truncatingIfNeeded: packed), ballot: ballot)
    }
}
