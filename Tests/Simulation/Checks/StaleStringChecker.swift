/// Checks that no read of a string returns an overwritten value (rule E1). Unlike the check of
/// linearizability it allows any miss, and unlike `HistoryChecker` it needs no versions. A write is
/// named by the logical time at which it began.
struct StaleStringChecker {
    private var writes: [Int: (key: Int, acknowledgedAt: Int?)] = [:]
    private var floors: [Int: Int] = [:]

    mutating func beginWrite(_ call: Int, of key: Int) { writes[call] = (key, nil) }

    mutating func acknowledgeWrite(_ call: Int, of key: Int, at time: Int) {
        writes[call]?.acknowledgedAt = time
        floors[key] = max(call, floor(of: key))
    }

    /// The latest of the key's acknowledged writes. It has overwritten all that had ended before.
    func floor(of key: Int) -> Int { floors[key] ?? 0 }

    /// Returns the fault of a read that began at `floor` and found this write; nil if it is valid.
    func fault(ofReading call: Int, of key: Int, floor: Int) -> String? {
        guard let write = writes[call], write.key == key else {
            return "has the value of call \(call), which did not write it"
        }
        guard let time = write.acknowledgedAt, time < floor else { return nil }
        return "has the value of call \(call), which call \(floor) has overwritten (E1)"
    }
}
