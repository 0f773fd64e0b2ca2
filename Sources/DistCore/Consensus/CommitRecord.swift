/// All that a program is going to write, kept under a key of its own before the first of its keys
/// is written (docs/decisions/0037). From then on the program has taken effect: whoever finds the
/// record writes what is in it.
package struct CommitRecord: Hashable, Sendable {
    /// Names one attempt of one program, and says where its commit record lies.
    package struct ID: Hashable, Sendable {
        /// That of one of the program's keys, so that the same owners have both.
        package let partition: Partition
        /// Tells apart what one node has under way. The next program gets the same key.
        package let place: UInt32
        /// The first ballot of the attempt: no other one has it.
        package let ballot: Version

        package init(partition: Partition, place: UInt32, ballot: Version) {
            self.partition = partition
            self.place = place
            self.ballot = ballot
        }

        package var key: Key {
            let name = "@commit/{\(Self.tags[Int(partition.number)])}"
            return Key(Array("\(name)\(ballot.origin.hexadecimal)-\(place)".utf8))
        }

        /// For each partition the least number that lies in it.
        private static let tags: [Int] = {
            var tags = Array(repeating: -1, count: Partition.count)
            var (missing, number) = (Partition.count, 0)
            while missing > 0 {
                let partition = Int(Partition(of: Key(Array("\(number)".utf8))).number)
                if tags[partition] < 0 {
                    tags[partition] = number
                    missing -= 1
                }
                number += 1
            }
            return tags
        }()
    }

    /// In bytes: so much fits into one frame between nodes.
    package static let longest = 16 << 20

    /// Long after every owner has found out. One that nobody has deleted goes then.
    package static let lifetime = Duration.seconds(24 * 3600)

    package let id: ID
    /// Under the versions that they will have.
    package let records: [Record]

    package init(id: ID, records: [Record]) {
        self.id = id
        self.records = records
    }

    /// 8 bytes of place and partition, the ballot, and the records in their stored form, each
    /// behind its length in 4 bytes.
    package func encoded() -> [UInt8] {
        let stored = records.map { $0.encoded() }
        var bytes = ByteWriter(capacity: stored.reduce(24) { $0 + $1.count + 4 })
        bytes.write(id.word)
        bytes.write(id.ballot.clock.rawValue)
        bytes.write(id.ballot.origin)
        for record in stored {
            bytes.write(UInt32(record.count))
            bytes.write(raw: record)
        }
        return bytes.bytes
    }

    package init?(decoding bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard let word = reader.readUInt64(), let clock = reader.readUInt64(),
            let origin = reader.readUInt64(),
            let id = ID(
                word: word,
                ballot: Version(clock: HybridClock(rawValue: clock), origin: origin))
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
    /// Partition and place, as frames and commit records have them.
    package var word: UInt64 { UInt64(partition.number) << 32 | UInt64(place) }

    /// Nil for numbers that name no partition.
    package init?(word: UInt64, ballot: Version) {
        guard word >> 32 < Partition.count else { return nil }
        self.init(
            partition: Partition(number: UInt16(word >> 32)),
            place: UInt32(truncatingIfNeeded: word), ballot: ballot)
    }
}
