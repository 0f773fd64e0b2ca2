import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Nominations for eviction")
struct EvictionNominationTests {
    private let test = TestStore(memoryLimit: 1 << 20, evicts: true, pageLines: 32)
    private let now = WallTime(milliseconds: 0)

    /// Writes until the store is full, and returns the keys that have an expiry.
    private func fill(expiringEvery interval: Int) -> Set<Key> {
        test.store.setEvictionPolicy(evicts: true, onlyExpiring: true)
        test.store.setEvictionMode(.evicting)
        var expiring: Set<Key> = []
        for number in 1...1000 {
            var record = Record(
                key: Key("key-\(number)"), version: .at(UInt64(number)),
                value: Array(repeating: 5, count: 1000))
            if number % interval == 0 { record.expiry = WallTime(milliseconds: 1 << 50) }
            if test.merge(record) == .accepted, record.expiry != nil { expiring.insert(record.key) }
        }
        return expiring
    }

    @Test("only keys with an expiry are nominated, and again after their deletes have failed")
    func candidates() {
        let expiring = fill(expiringEvery: 2)
        for _ in 0..<2 {
            test.store.evict(budget: 4 << 20, now: now)
            let keys = test.store.takeNominations().map { $0.key }
            #expect(!keys.isEmpty && expiring.isSuperset(of: keys))
            #expect(keys.count < expiring.count / 2)
            for _ in 0..<10 { test.store.tickNominations() }
        }
        #expect(expiring.allSatisfy { test.record($0) != nil })
    }

    @Test("a full store without candidates scans nothing")
    func idle() {
        _ = fill(expiringEvery: .max)
        let scanned = test.store.evict(budget: 4 << 20, now: now)
        #expect(scanned == 0 && test.liveKeys < 1000)
    }
}
