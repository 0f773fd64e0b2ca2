#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Reads the resident set size (RSS) of this process.
enum ResidentMemory {
    /// Returns the RSS in bytes, or 0 if `/proc` is unavailable.
    static func bytes() -> Int {
        let file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return 0 }
        defer { close(file) }
        var buffer = [UInt8](repeating: 0, count: 128)
        let count = read(file, &buffer, buffer.count)
        // The first field is the total number of pages and the second the number of resident pages.
        let fields = buffer.prefix(max(0, count)).split(separator: UInt8(ascii: " "))
        guard fields.count > 1, let pages = Int(String(decoding: fields[1], as: UTF8.self)) else {
            return 0
        }
        return pages * Int(getpagesize())
    }
}
