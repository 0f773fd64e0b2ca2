import CLinux
import GrepvineDistCore

extension RecordView {
    /// The record at the start of `bytes` from outside, with others perhaps behind it. Nil unless
    /// each field is one that `RecordWriter` could have written. Reads nothing past `bytes`.
    package static func validated(
        _ bytes: UnsafeRawBufferPointer, checkingCRC: Bool
    ) -> RecordView? {
        guard let start = bytes.baseAddress, bytes.count > RecordLayout.header else { return nil }
        let view = RecordView(start: start)
        // Lengths are at most 2³² and 2¹⁶, so the size cannot overflow.
        guard view.keyLength > 0, view.size <= bytes.count, view.hasSoundHeader,
            view.hasSoundExpiry, view.hasSoundEnd
        else { return nil }
        guard Slot(of: view.key.bytes).partition == view.partition else { return nil }
        guard !checkingCRC || view.checksum == RecordWriter.checksum(start, view.contentEnd)
        else { return nil }
        return view
    }

    /// Where the newline is.
    var contentEnd: Int { valueStart + valueLength }

    /// Nobody can be misled about where the next record begins, nor about whose this one is.
    var hasPlausibleHeader: Bool {
        keyLength > 0 && hasSoundHeader
    }

    private var hasSoundHeader: Bool { RecordLayout.mayBe(flags, hasValue: valueLength > 0) }

    /// Where it is known that all bytes are there.
    private var hasSoundExpiry: Bool {
        flags & RecordLayout.expires == 0 || expiryMilliseconds > 0
    }

    /// A newline and zeroes, which all lie in the last eight bytes.
    private var hasSoundEnd: Bool {
        let last = start.loadUnaligned(fromByteOffset: contentEnd & ~7, as: UInt64.self)
        return UInt64(littleEndian: last) &>> (contentEnd % 8 * 8) == UInt8(ascii: "\n")
    }
}
