#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Memory of the machine that this process has now.
enum ResidentMemory {
    /// 0 where the system does not tell.
    static func bytes() -> Int {
        let file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return 0 }
        defer { close(file) }
        var buffer = [UInt8](repeating: 0, count: 128)
        let count = read(file, &buffer, buffer.count)
        // All pages first, then those that are resident.
        let fields = buffer.prefix(max(0, count)).split(separator: UInt8(ascii: " "))
        guard fields.count > 1, let pages = Int(String(decoding: fields[1], as: UTF8.self)) else {
            return 0
        }
        return pages * Int(getpagesize())
    }
}
