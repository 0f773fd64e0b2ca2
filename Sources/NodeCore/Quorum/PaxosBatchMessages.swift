import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

// The batch messages of Paxos rounds. Each item starts with its 8-byte
// request ID. Replicas answer them as they answer `versionBatch` and `writeBatch`.

/// `prepareBatch`: requests a promise and the stored version for each of a list of keys.
/// These members code the part of an item that follows the length-prefixed key: the ballot, a flag,
/// and the transaction's ID if the flag is 1.
extension PaxosPrepareMessage {
    init?(from reader: inout BatchFrameReader) {
        guard let ballot = reader.version(), let flag = reader.byte(), flag <= 1 else { return nil }
        var transaction: CommitRecord.ID?
        if flag == 1 {
            guard let packed = reader.word(), let first = reader.version(),
                let id = CommitRecord.ID(packed: packed, ballot: first)
            else { return nil }
            transaction = id
        }
        self.init(ballot, for: transaction)
    }

    var batchedSize: Int { transaction == nil ? 17 : 41 }

    /// Writes `batchedSize` bytes.
    func write(at start: UnsafeMutableRawPointer) {
        func store(_ word: UInt64, _ offset: Int) {
            start.storeBytes(of: word.littleEndian, toByteOffset: offset, as: UInt64.self)
        }
        store(ballot.clock.rawValue, 0)
        store(ballot.origin, 8)
        (start + 16).storeBytes(of: transaction == nil ? 0 : 1, as: UInt8.self)
        guard let transaction else { return }
        store(transaction.packed, 17)
        store(transaction.ballot.clock.rawValue, 25)
        store(transaction.ballot.origin, 33)
    }
}

/// `acceptBatch`: records for a replica to store, each under the ballot that is its version.
enum AcceptBatchMessage {
    /// The part of an item that follows the record: the admission (1 byte), a flag, the base if the
    /// flag is 1, and the replies to forwarded commands with a 4-byte length.
    struct Suffix {
        let admission: WriteAdmission
        /// The version that the replica must store, if the accept is conditional (rule C14). An
        /// upper bound stands for no record, with evictions up to that bound. No replica can meet
        /// the record's own version, so with that base the accept only asks whether it was held.
        let base: GrepvineVersion?
        let replies: UnsafeRawBufferPointer

        init(_ admission: WriteAdmission, base: GrepvineVersion?, replies: UnsafeRawBufferPointer) {
            self.admission = admission
            self.base = base
            self.replies = replies
        }

        init?(from reader: inout BatchFrameReader) {
            guard let admission = reader.byte().flatMap(WriteAdmission.init(rawValue:)),
                let flag = reader.byte(), flag <= 1
            else { return nil }
            let base = flag == 1 ? reader.version() : nil
            guard flag == 0 || base != nil, let replies = reader.string() else { return nil }
            self.init(admission, base: base, replies: replies)
        }

        /// Reads the suffix that follows a record in a valid item.
        init(after record: RecordView) {
            let start = record.start + record.size
            let baseSize = (start + 1).load(as: UInt8.self) == 1 ? 16 : 0
            let base = UnsafeRawBufferPointer(start: start + 2, count: baseSize)
            let replies = start + 2 + baseSize
            let count = UInt32(littleEndian: replies.loadUnaligned(as: UInt32.self))
            self.init(
                WriteAdmission(rawValue: start.load(as: UInt8.self)) ?? .ordinary,
                base: base.isEmpty ? nil : base.version(at: 0),
                replies: UnsafeRawBufferPointer(start: replies + 4, count: Int(count)))
        }

        var size: Int { (base == nil ? 6 : 22) + replies.count }

        /// Writes `size` bytes.
        func write(at start: UnsafeMutableRawPointer) {
            start.storeBytes(of: admission.rawValue, as: UInt8.self)
            (start + 1).storeBytes(of: base == nil ? 0 : 1, as: UInt8.self)
            if let base {
                (start + 2).storeBytes(of: base.clock.rawValue.littleEndian, as: UInt64.self)
                (start + 10).storeBytes(of: base.origin.littleEndian, as: UInt64.self)
            }
            let end = start + size - replies.count
            (end - 4).storeBytes(of: UInt32(replies.count).littleEndian, as: UInt32.self)
            UnsafeMutableRawBufferPointer(start: end, count: replies.count).copyMemory(
                from: replies)
        }
    }
}
