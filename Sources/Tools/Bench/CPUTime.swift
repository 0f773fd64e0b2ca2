import Glibc

/// Reads the CPU time that the scheduler has accounted to a process or thread.
enum CPUTime {
    /// Returns the CPU time of all live threads of a process in nanoseconds, or nil if `/proc` has
    /// no entry for it.
    static func used(by process: Int) -> Int64? {
        let folder = "/proc/\(process)/task"
        guard let threads = try? FileReader.names(in: Array(folder.utf8)) else { return nil }
        return threads.map { String(decoding: $0, as: UTF8.self) }
            .compactMap { threadTime("\(folder)/\($0)/schedstat") }.reduce(0, +)
    }

    /// The CPU time of the calling thread, in nanoseconds.
    static var ofThisThread: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Returns the first field of a `schedstat` file, or nil if the thread has exited.
    private static func threadTime(_ path: String) -> Int64? {
        guard case .success(let bytes) = FileReader.read(Array(path.utf8), limit: 4096) else {
            return nil
        }
        return Int64(String(decoding: bytes.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self))
    }
}
