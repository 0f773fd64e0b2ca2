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

extension SegmentState {
    var awaitsCompression: Bool {
        holdsFullRecords && !isCold && compression.examined < (isOpen ? compression.ready : tail)
    }
}
