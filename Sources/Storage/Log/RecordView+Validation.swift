import CLinux
import GrepvineDistCore

extension RecordView {
    /// Validates the record at the start of untrusted `bytes`, which may be followed by other data.
    /// Returns nil unless `RecordWriter` could have written every field. Never reads past `bytes`.
    ///
    /// - Parameter isStored: Whether the bytes are in a segment, where a record may be compressed.
    package static func validated(
        _ bytes: UnsafeRawBufferPointer, checkingCRC: Bool, isStored: Bool = false
    ) -> RecordView? {
        guard let start = bytes.baseAddress, bytes.count > RecordLayout.headerSize else {
            return nil
        }
        let view = RecordView(start: start)
        // The value and key lengths are below 2³² and 2¹⁶, so the size cannot overflow.
        guard view.keyLength > 0, view.size <= bytes.count, view.hasValidFlags,
            view.hasValidExpiry, view.hasValidTrailer, isStored || !view.isCompressed
        else { return nil }
        guard Slot(of: view.key.bytes).partition == view.partition else { return nil }
        guard !checkingCRC || view.checksum == RecordWriter.checksum(start, view.contentEnd)
        else { return nil }
        return view
    }

    /// The offset of the newline that follows the value.
    var contentEnd: Int { valueStart + storedLength }

    /// Whether the header passes the checks that need no checksum: a non-empty key and valid flags.
    var hasPlausibleHeader: Bool {
        keyLength > 0 && hasValidFlags
    }

    private var hasValidFlags: Bool {
        RecordLayout.areValidFlags(flags & ~RecordLayout.isCompressed, hasValue: storedLength > 0)
            && (!isCompressed || storedLength > Self.compressionHeaderSize && hasCompressibleType)
    }

    /// Whether the expiry is absent or positive. The caller must have checked that the record is
    /// not truncated.
    private var hasValidExpiry: Bool {
        flags & RecordLayout.expires == 0 || expiryMilliseconds > 0
    }

    /// Whether the record ends in a newline followed by zero padding, all within its last eight
    /// bytes.
    private var hasValidTrailer: Bool {
        let last = start.loadUnaligned(fromByteOffset: contentEnd & ~7, as: UInt64.self)
        return UInt64(littleEndian: last) &>> (contentEnd % 8 * 8) == UInt8(ascii: "\n")
    }
}
