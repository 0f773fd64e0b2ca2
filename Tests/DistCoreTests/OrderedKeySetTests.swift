import GrepvineDistCore
import Testing

@Suite("An ordered set of keys")
struct OrderedKeySetTests {
    @Test("each key keeps the position of its first insertion", arguments: [0, 1, 64, 65, 1000])
    func positions(count: Int) {
        let keys = (0..<count).map { GrepvineKey("key:\($0)") }
        var grown = OrderedKeySet()
        let inserted = (keys + keys).filter { grown.insert($0) }
        #expect(inserted == keys)
        for set in [grown, OrderedKeySet(keys + keys.reversed())] {
            #expect(set.elements == keys)
            #expect(keys.compactMap { set.position(of: $0) } == Array(0..<count))
            #expect(keys.compactMap { set.position(ofName: $0.bytes[...]) } == Array(0..<count))
            #expect(set.position(of: GrepvineKey("key:")) == nil)
        }
    }
}
