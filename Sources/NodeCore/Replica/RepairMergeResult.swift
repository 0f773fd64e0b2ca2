import GrepvineDistCore
import GrepvineStorage

/// The result of merging a page of records copied from another owner by anti-entropy or recovery.
struct RepairMergeResult {
    var accepted = 0
    /// Whether every record was merged or was already superseded or evicted here.
    var isComplete = true
    /// Hashes of the keys in the page, if the caller asked to collect them.
    var keyHashes: [UInt64] = []
    /// Encoded eviction notices for records that this node has evicted, so that the sender evicts
    /// them too.
    var evictionNotices: [UInt8] = []
    /// Whether a record was rejected because the store is full.
    var isFull = false

    var result: AntiEntropyFetchResult {
        if accepted > 0 || !evictionNotices.isEmpty { return .merged }
        return isFull ? .storeFull : .unchanged
    }
}

extension LocalReplica {
    /// Whether a record from another owner can be merged now. If not, it must be copied again.
    func admits(
        copy record: RecordView, _ hash: KeyHash, from sender: PurgeHorizon, _ context: NodeContext
    ) -> Bool {
        guard horizons.admits(record.clock, of: record.partition, from: sender) else {
            return false
        }
        // A timestamp too far ahead is skipped until the local clock approaches it (rule V3).
        guard context.clock.observe(record.version.clock, at: context.now.wall) else {
            return false
        }
        // A promise blocks older records until its atomic command has ended (rule C2).
        guard !promises.isEmpty, let promise = promises.ballot(of: hash),
            promiseRejection(record, hash, promising: promise, to: nil) != nil
        else { return true }
        // Ending the promise may need this replica, so recovery does not wait for long.
        return partitions.isRecovering(hash.partition)
            && promises.isHeld(hash, since: context.now.instant - context.timeouts.operation)
            && markProvisional(GrepvineKey(Array(record.key)), hash)
    }

    /// Returns the admission of `size` bytes of records that anti-entropy has fetched.
    ///
    /// The owners fill up at different moments, so each can lack writes that the others accepted.
    /// These may use the reserve if eviction cannot make room. They stop below the memory limit,
    /// because an owner that is too small would otherwise exceed it for good.
    ///
    /// Such an owner lacks the rest. Until keys are deleted it can also reject overwrites, whose
    /// reserve is smaller.
    func admission(ofRepairs size: Int) -> WriteAdmission {
        guard let capacity = store.maxUsedBytes else { return .ordinary }
        return size > store.room && store.room > -capacity / 16 ? .repair : .ordinary
    }

    /// Merges concatenated records from another owner, whose purge horizons were `horizons` when it
    /// sent them. Returns nil at the first record that is malformed or belongs to an unexpected
    /// partition; the records before it remain merged.
    func mergeCopies(
        _ bytes: UnsafeRawBufferPointer, from horizons: HorizonList,
        collectingKeyHashes: Bool = false, frequencies: [UInt8] = [],
        admission: WriteAdmission = .ordinary,
        accepts: (Partition) -> Bool, _ context: NodeContext
    ) -> RepairMergeResult? {
        var remaining = bytes
        var frequencies = frequencies[...]
        var merged = RepairMergeResult()
        while !remaining.isEmpty {
            guard let record = RecordView.validated(remaining, checkingCRC: false),
                accepts(record.partition), stores(record.partition, context)
            else { return nil }
            if collectingKeyHashes {
                merged.keyHashes.append(RecordStore.evictionKeyID(of: record.key))
            }
            mergeCopy(
                record, from: horizons[record.partition], admission: admission, &merged,
                context)
            if let frequency = frequencies.popFirst(), frequency > 0 {
                raiseFrequency(of: record, to: frequency)
            }
            remaining = UnsafeRawBufferPointer(rebasing: remaining[record.size...])
        }
        return merged
    }
}
