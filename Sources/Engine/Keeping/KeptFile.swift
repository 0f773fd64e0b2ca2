/// The files that hold copies of segments.
package enum KeptFile {
    /// Bytes before the first record (docs/storage.md): a multiple of a page, so that a file can
    /// take the place of memory.
    package static let headSize = 16 << 10

    package static func name(_ serial: UInt64) -> String {
        String(repeating: "0", count: max(0, 10 - String(serial).count)) + "\(serial).records"
    }

    /// Nil for the name of another file.
    package static func serial(of name: String) -> UInt64? {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1] == "records", let serial = UInt64(parts[0]) else {
            return nil
        }
        return Self.name(serial) == name ? serial : nil
    }
}
