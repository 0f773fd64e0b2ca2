import GrepvineDistCore
import TestSupport
import Testing

@Suite("Slot index")
struct SlotIndexTests {
    @Test("the index agrees with a dictionary and never gives a slot to two keys")
    func model() {
        var index = SlotIndex()
        var model = [UInt64: Int]()
        var generator = SeededGenerator(testSeed: 3)
        for _ in 0..<20_000 {
            let key = generator.next() % 300
            #expect(index.slot(of: key) == model[key])
            if let slot = model.removeValue(forKey: key) {
                index.remove(key, slot: slot)
            } else {
                let slot = index.insert(key)
                #expect(slot < 300 && !model.values.contains(slot))
                model[key] = slot
            }
        }
        #expect(index.count == model.count)
    }

    @Test("entries with the same key are distinguished by their slots")
    func duplicates() {
        var index = SlotIndex()
        let slots = (0..<3).map { _ in index.insert(7) }
        index.remove(7, slot: slots[1])
        let found = slots.map { slot in index.slot(of: 7) { $0 == slot } }
        #expect(found == [slots[0], nil, slots[2]])
    }
}
