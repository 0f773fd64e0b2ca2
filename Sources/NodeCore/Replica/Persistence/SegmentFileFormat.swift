/// Naming and layout of the write-ahead log files, each of which holds one segment.
package enum SegmentFileFormat {
    /// Size of the file header in bytes (docs/internals/file-formats.md). A mapped segment begins
    /// after it (`MemorySegment.offsetInFile`).
    package static let headerSize = 16 << 10

    package static func name(_ serial: UInt64) -> String {
        String(repeating: "0", count: max(0, 10 - String(serial).count)) + "\(serial).records"
    }

    /// Parses the serial number from a segment file's name. Returns nil for any other name.
    package static func serial(of name: String) -> UInt64? {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1] == "records", let serial = UInt64(parts[0]) else {
            return nil
        }
        return Self.name(serial) == name ? serial : nil
    }
}
