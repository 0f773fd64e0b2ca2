package import GrepvineDistCore
package import GrepvineNodeCore

/// The write of one document of a batch. It shares the batch's bytes instead of copying them.
package struct DocumentWrite {
    package let id: RequestID
    package let level: GrepvineConsistency?
    package let key: [UInt8]
    /// The bytes that contain the value.
    var bytes: [UInt8]
    /// The position of a scanned document in `bytes`; nil if they are the whole value.
    var range: Range<Int>?
    package var contentType = GrepvineContentType.json
    package var expiry: GrepvineTime?

    var valueRange: Range<Int> { range ?? bytes.indices }

    /// The write as a request, for when `WritePath.beginSet` declines it.
    package var request: Request {
        .set(
            GrepvineKey(key), value: Array(bytes[valueRange]), contentType,
            expiry.map(GrepvineExpiration.at) ?? .never, level)
    }

    @inline(__always)
    package func withUnsafeBytes<Result>(
        _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Result
    ) -> Result {
        key.withUnsafeBytes { key in
            bytes.withUnsafeBytes { body(key, UnsafeRawBufferPointer(rebasing: $0[valueRange])) }
        }
    }
}
