import GrepvineCompression

/// When a store compresses its values.
package enum CompressionMode: Sendable {
    case off
    /// Above half of the memory limit, beginning with the values that are not being read.
    case whenScarce
    case always
}

/// How far compression has come in one segment.
struct CompressionProgress {
    /// The offset of the first record that has not been examined.
    var examined = 0
    /// In an open segment, the offset up to which records are ready to be examined.
    var ready = 0
    /// Whether a value was left as it is, because it had been read or the log was full.
    var hasSkipped = false
    /// Whether a record was overwritten in place, so that its new value may shrink.
    var wasOverwritten = false
    /// Whether this pass also compresses values that are being read.
    var includesRead = false

    mutating func restart(includingRead: Bool = false) {
        self = CompressionProgress(ready: ready, includesRead: includingRead)
    }
}

/// The state of compression, which works on one segment at a time (docs/design/storage.md).
struct CompressionState {
    /// The segment being compressed; number 0 for none. The serial detects reuse of the number.
    private var victim: (number: Int, serial: UInt64) = (0, 0)
    /// The end of the victim's records that the last probe has found to shrink.
    private(set) var probedEnd = 0
    /// The id of the dictionary that the last successful probe chose.
    private(set) var dictionaryID = ValueDictionary.empty.id
    private var training = TrainingSchedule()
    /// The store's next serial number when a write last found nothing to compress. Writes look
    /// again after the next new segment or tick.
    var exhaustedAt: UInt64 = 0
    /// The store's next serial number when the worker last asked for a job.
    var searchedAt: UInt64 = 0
    /// The bytes that may still be compressed without another probe.
    private var trustedBytes = 0
    /// The compressor of the last batch, which has prepared its dictionary; nil while a job has it.
    private var idleCompressor: BlockCompressor?
    /// Whether a segment could not be allocated since the last tick.
    var isPaused = false
    var inlineBytes: UInt64 = 0
    private(set) var ticks = 0

    /// The segment bytes that one probe covers.
    static let probeBytes = 4 << 20
    /// The bytes in a batch for the worker, and in one that a write waits for (about 2 ms).
    static let batchBytes = 256 << 10
    static let inlineBatchBytes = 64 << 10
    /// The bytes that a write compresses at most for each of its own, which suffices for values
    /// that shrink by a sixteenth, and those that it may always compress.
    static let inlineRatio = 16
    static let inlineAllowance = 1 << 20
    /// How many bytes of records can be passed over in the time that compressing one takes.
    static let scanSpeedup = 64

    /// Whether the next probe trains a dictionary.
    var trains: Bool { training.isDue }

    /// Returns the segment being compressed; 0 if there is none or it has left memory.
    @inline(__always)
    func victim(in segments: borrowing SegmentTable) -> Int {
        let number = segments.number(victim.number, ifSerialIs: victim.serial)
        return number != 0 && segments.states[number].isCold ? 0 : number
    }

    mutating func begin(_ number: Int, serial: UInt64) {
        victim = (number, serial)
        probedEnd = 0
    }

    mutating func tick() {
        ticks += 1
        exhaustedAt = 0
    }

    mutating func releaseCompressor() { idleCompressor = nil }

    /// Counts a range as probed, if it is new and the last probe is still trusted.
    mutating func trust(_ range: Range<Int>) {
        if range.lowerBound >= probedEnd, trustedBytes > 0 { probedEnd = range.upperBound }
    }

    /// Records a probe that has found the dictionary `id`.
    mutating func recordSuccess(
        _ probe: CompressionJob.Result, with id: UInt32, isNew: Bool, isEvicting: Bool
    ) {
        training.recordSuccess(of: probe.valueBytes, hasImproved: isNew)
        dictionaryID = id
        probedEnd = probe.end
        // A cache compresses without end, and probing all of it would double the cost.
        trustedBytes = isEvicting ? 8 * probe.valueBytes : 0
    }

    /// Records a probe whose values did not shrink. Returns false if it should be repeated.
    mutating func recordFailure(_ probe: CompressionJob.Result) -> Bool {
        training.recordFailure(of: probe.valueBytes)
    }

    mutating func endBatch(returning compressor: BlockCompressor, hasShrunk: Bool) {
        idleCompressor = compressor
        if !hasShrunk { trustedBytes = 0 }
    }

    /// Makes the next job a probe that trains a dictionary.
    mutating func forgetDictionary() {
        dictionaryID = ValueDictionary.empty.id
        probedEnd = 0
        training = TrainingSchedule()
        trustedBytes = 0
        idleCompressor = nil
    }

    /// Returns the compressor for a batch of `bytes`.
    mutating func beginBatch(of bytes: Int, with dictionary: BlockDictionary, isFast: Bool)
        -> BlockCompressor
    {
        trustedBytes -= bytes
        if let idle = idleCompressor.take(), idle.dictionary === dictionary,
            idle.isFast == isFast
        {
            return idle
        }
        return BlockCompressor(dictionary, isFast: isFast)
    }
}

/// Decides which probes train a dictionary, which takes about 15 ms. The interval doubles each time
/// that the new dictionary is no better.
struct TrainingSchedule {
    private var interval = 0
    private var remainingBytes = 0
    private var hasSucceeded = false

    private static let maxInterval = 4 << 20

    var isDue: Bool { remainingBytes <= 0 }

    mutating func recordSuccess(of bytes: Int, hasImproved: Bool) {
        if hasImproved { interval = 0 }
        if hasSucceeded { advance(by: bytes) } else { remainingBytes = 0 }
        hasSucceeded = true
    }

    /// Records values that did not shrink. Returns false if the data has just changed, so that the
    /// probe should be repeated with training.
    mutating func recordFailure(of bytes: Int) -> Bool {
        guard bytes > 0 else { return true }
        let isFinal = isDue || !hasSucceeded
        if isFinal { advance(by: bytes / 64) } else { remainingBytes = 0 }
        hasSucceeded = false
        return isFinal
    }

    private mutating func advance(by bytes: Int) {
        if isDue {
            interval = min(Self.maxInterval, 2 * interval + bytes)
            remainingBytes = interval
        }
        remainingBytes -= bytes
    }
}

extension SegmentState {
    var awaitsCompression: Bool {
        holdsFullRecords && !isCold && compression.examined < (isOpen ? compression.ready : tail)
    }
}
