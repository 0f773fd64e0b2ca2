import GrepvineDistCore
import GrepvineTransport

/// The limit on the records that a node derives from valid input. Fields with one hash share a
/// chunk, and a root holds a bound for each chunk, so `max-value-size` does not limit either.
extension Record {
    /// The largest key and value together, in bytes. The rest of a frame is for the envelope.
    private static let maxSize = FrameHeader.maxBodySize - 512 << 10

    /// Returns the failure of a write if one of its records would not fit into a frame.
    static func sizeFailure(of records: some Sequence<Record>) -> GrepvineError? {
        let sizes = records.lazy.map { $0.key.bytes.count + $0.value.count }
        guard let size = sizes.first(where: { $0 > maxSize }) else { return nil }
        let cause =
            "a part of the collection would have \(size) bytes, the limit is \(maxSize); use"
            + " smaller elements or several keys"
        return GrepvineError(.tooLarge, cause: cause, outcome: .notApplied)
    }
}
