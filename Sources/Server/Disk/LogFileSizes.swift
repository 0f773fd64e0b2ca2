/// The sizes of the log's files in bytes, with a sum and a maximum that visit no file.
struct LogFileSizes {
    private var bySerial: [UInt64: Int] = [:]
    /// The number of files of each size.
    private var counts: [Int: Int] = [:]
    private(set) var total = 0
    /// 0 if there is no file.
    private(set) var largest = 0

    var isEmpty: Bool { bySerial.isEmpty }

    subscript(serial: UInt64) -> Int? {
        get { bySerial[serial] }
        set {
            if let old = bySerial.removeValue(forKey: serial) {
                total -= old
                counts[old] = counts[old].flatMap { $0 > 1 ? $0 - 1 : nil }
                if counts[largest] == nil { largest = counts.keys.max() ?? 0 }
            }
            guard let size = newValue else { return }
            bySerial[serial] = size
            counts[size, default: 0] += 1
            total += size
            largest = max(largest, size)
        }
    }
}
