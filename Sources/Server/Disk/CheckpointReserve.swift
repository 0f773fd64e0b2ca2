/// The disk space that is set aside for checkpoints, in `records/reserve`.
///
/// A checkpoint is written beside its predecessor. The reserve, the current checkpoint and the one
/// being written therefore add up to twice the largest size that a checkpoint can reach.
struct CheckpointReserve {
    /// The bytes of Paxos promises that are always covered, because removals need promises.
    static let minPromiseBytes = 1 << 20
    private static let growthStep = 256 << 10

    private let file: DiskReserve
    /// The limit on the bytes that open promises add to a checkpoint.
    private(set) var promiseBytes = Self.minPromiseBytes
    private var logBytes = 0
    private var currentSize = 0
    /// The size of the checkpoint that is being written, or 0.
    private var pendingSize = 0

    init(directory: String) { file = DiskReserve(directory: directory, fileName: "reserve") }

    /// The size of a checkpoint without promises. It has one bit per 32 bytes of the log.
    private var baseSize: Int { logBytes / 256 + 256 << 10 }

    private var target: Int { 2 * (baseSize + promiseBytes) - currentSize - pendingSize }

    /// The free bytes that the removal reserve must leave. It takes all others, because another
    /// program may take what stays free.
    var claimedBytes: Int { pendingSize + max(0, target - file.size) }

    /// The bytes that log files must leave free.
    var headroom: Int { claimedBytes + max(0, baseSize - pendingSize) }

    mutating func refill(logBytes: Int) {
        self.logBytes = logBytes
        _ = file.grow(to: target, leaving: pendingSize)
    }

    /// Grows the reserve to cover `bytes` of promises. Returns false if the disk is too full.
    mutating func cover(promises bytes: Int) -> Bool {
        guard bytes > promiseBytes else { return true }
        let growth = 2 * (bytes + Self.growthStep - promiseBytes)
        guard file.room(leaving: headroom) >= growth,
            file.grow(to: target + growth, leaving: pendingSize)
        else { return false }
        promiseBytes = bytes + Self.growthStep
        return true
    }

    /// Sets the limit just above the open promises, since ending them can take further promises.
    mutating func fit(promises bytes: Int, mayGrow: Bool) {
        let limit = max(Self.minPromiseBytes, bytes + Self.growthStep)
        if mayGrow || limit < promiseBytes { promiseBytes = limit }
    }

    /// Frees space for a checkpoint if the disk is nearly full, or if `isForced`: a quota does not
    /// show in the free space. What this reserve lacks is taken from `fallback`.
    mutating func beginWrite(size: Int, isForced: Bool, fallback: DiskReserve) {
        pendingSize = size
        // File systems allocate whole blocks, and need some for their own metadata.
        let needed = size + 64 << 10
        guard isForced || file.room(leaving: 0) < needed else { return }
        fallback.shrink(to: fallback.size - max(0, needed - file.size))
        file.shrink(to: isForced ? 0 : file.size - needed)
    }

    mutating func endWrite(isWritten: Bool) {
        if isWritten { currentSize = pendingSize }
        pendingSize = 0
        if file.size > target + Self.growthStep { file.shrink(to: target) }
    }
}
