import Glibc

/// Reads the use of memory and file descriptors by this process.
enum ProcessResources {
    /// Returns the number of open file descriptors, or nil if they cannot be counted.
    static func openDescriptors() -> Int? {
        let path = "/proc/self/fd"
        var status = stat()
        // Since Linux 6.2 the size of the directory is the count, which saves listing it.
        if stat(path, &status) == 0, status.st_size > 0 { return Int(status.st_size) }
        // The listing includes its own descriptor.
        return (try? DurableFile.names(in: path)).map { $0.count - 1 }
    }

    /// Returns the limit on open file descriptors, or nil if there is none.
    static func maxDescriptors() -> Int? {
        let limit = sysconf(Int32(_SC_OPEN_MAX))
        return limit > 0 ? limit : nil
    }

    /// Returns the resident set size (RSS) in bytes, or 0 if `/proc` is unavailable.
    static func residentBytes() -> Int {
        guard let text = try? DurableFile.read("/proc/self/statm", atMost: 4096) else { return 0 }
        // The first field is the total number of pages and the second the number of resident pages.
        let fields = text.split(separator: UInt8(ascii: " "))
        guard fields.count > 1, let pages = Int(String(decoding: fields[1], as: UTF8.self)) else {
            return 0
        }
        return pages * Int(getpagesize())
    }
}
